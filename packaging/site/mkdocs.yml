# The documentation as a site, in build/site: mkdocs build --strict -f packaging/site/mkdocs.yml
site_name: dozor
site_description: A supervision host in C that you script in Lua. One Lua file describes a cluster, runs it and changes it live.
docs_dir: ../../docs
site_dir: ../../build/site
use_directory_urls: false
hooks: [hooks.py] # sets the navigation
theme:
  name: readthedocs
  custom_dir: theme
  highlightjs: false # it would be loaded from another host
  navigation_depth: 3
extra_css: [site.css]
markdown_extensions:
  - codehilite: # colours code with Pygments, at build time
      guess_lang: false
plugins:
  - search:
      separator: '[\s\-.,:(){}]+' # so that set_alarm finds dozor.set_alarm(name)
