// The settings of ESLint, for scripts/lint-new. NODE_PATH must lead to the packages that .ci/run installs.
const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  js.configs.recommended,
  { files: ["lua/dozor/dashboard/assets/*.js"], languageOptions: { globals: globals.browser } },
  { ignores: ["lua/dozor/dashboard/assets/*.js"], languageOptions: { globals: globals.node } },
];
