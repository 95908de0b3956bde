#!/usr/bin/env node
// This file is CommonJS (see bin/package.json), because the ES module loader slows down start-up.
const { enableCompileCache } = require("node:module");

// Without the compile cache, the agent takes 25 % more CPU time to start. The cache is inside the
// package, so that only users who may change the program can change it. It needs Node.js 22.8 or
// later, and does nothing if the directory is not writable.
enableCompileCache?.(`${__dirname}/../dist/.compile-cache`);

require("../dist/bundle/cli/main.cjs").start();
