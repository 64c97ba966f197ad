# The documentation as a site, in build/site: mkdocs build --strict -f packaging/site/mkdocs.yml
site_name: dozor
docs_dir: ../../docs
site_dir: ../../build/site
use_directory_urls: false
hooks: [hooks.py] # sets the navigation
theme:
  name: readthedocs
  custom_dir: theme
  highlightjs: false # it would be loaded from another host
  navigation_depth: 3
plugins:
  - search:
      separator: '[\s\-.,:(){}]+' # so that set_alarm finds dozor.set_alarm(name)
