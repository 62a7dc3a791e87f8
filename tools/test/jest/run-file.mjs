/** Runs test files with jest-circus in the main context of this process, one after the other. */
import { createRequire, registerHooks } from 'node:module';
import { pathToFileURL } from 'node:url';
import { setGlobals } from './globals.mjs';
import { resetJest } from './jest-object.mjs';
import { load, resolve } from './module-hooks.mjs';
import { mapStackTraces } from './stack-traces.mjs';
import { Timeouts } from './timeouts.mjs';

const require = createRequire(import.meta.url);
const circus = require('jest-circus/runner').default;

registerHooks({ resolve, load });
mapStackTraces();

/** The part of jest's runtime that jest-circus calls, on top of Node's own module loader. */
const runtime = {
  /** jest-circus keeps the tests of a file in its module, and its event handlers in a global. @param {string} path */
  requireInternalModule(path) {
    delete require.cache[path];
    Reflect.set(globalThis, Symbol.for('EVENT_HANDLERS'), undefined);
    return require(path);
  },
  requireModule: require,
  unstable_shouldLoadAsEsm: () => true,
  /** @param {string} path */
  unstable_importModule: (path) => import(pathToFileURL(path).href),
  setGlobalsForRuntime: setGlobals,
  enterTestCode() {},
  leaveTestCode() {},
};

/**
 * @param {string} path
 * @param {import('jest-runner').Config.GlobalConfig} globalConfig
 * @param {import('jest-runner').Config.ProjectConfig} config
 * @returns {Promise<import('@jest/test-result').TestResult & { hasTimedOut: boolean }>}
 */
export async function runFile(path, globalConfig, config) {
  const coverage = globalConfig.collectCoverage ? await import('./coverage.mjs') : undefined;
  const environment = { ...process.env };
  const timeouts = new Timeouts();
  const start = Date.now();
  /** @type {import('@jest/test-result').TestResult} */
  let result;
  try {
    result = await circus(globalConfig, config, { global: globalThis, handleTestEvent: timeouts.handleTestEvent }, runtime, path);
  } finally {
    resetJest();
    for (const name of Object.keys(process.env)) if (!(name in environment)) delete process.env[name];
    Object.assign(process.env, environment);
  }
  const end = Date.now();
  return {
    ...result,
    ...(coverage === undefined ? {} : { v8Coverage: await coverage.takeCoverage(globalConfig, config) }),
    // The details hold the values that were compared, which a worker may not be able to send.
    testResults: result.testResults.map((test) => ({ ...test, failureDetails: [] })),
    hasTimedOut: timeouts.hasOccurred,
    skipped: result.testResults.length === result.numPendingTests,
    perfStats: { ...result.perfStats, start, end, runtime: end - start, slow: end - start > config.slowTestThreshold * 1000 },
  };
}
