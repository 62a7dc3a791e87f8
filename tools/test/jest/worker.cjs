/** The entry point of a worker process. jest-worker loads it with `require`, which cannot load an ES module in Node 20. */

/** @type {typeof import('./run-file.mjs').runFile} */
exports.runFile = async (...args) => (await import('./run-file.mjs')).runFile(...args);
