/**
 * The `runner` of jest.config.mjs. Jest's own gives each test file a new VM context and loads every module again; with this one a
 * process loads each module once. See docs/decisions/0026-fast-tests.md.
 */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { failure, resultOfFile } from '../results.mjs';
import { takeHasSampled } from '../sampling.mjs';
import { runSeed } from '../seed.mjs';
import { recordProgress } from './progress.mjs';

/** @typedef {Pick<typeof import('./run-file.mjs'), 'runFile'>} FileRunner */

export default class Runner {
  /** @param {import('jest-runner').Config.GlobalConfig} globalConfig */
  constructor(globalConfig) {
    this.globalConfig = globalConfig;
  }

  /** @param {import('./progress.mjs').Progress} progress */
  #record(progress) {
    if (this.globalConfig.outputFile !== undefined) recordProgress(this.globalConfig.outputFile, progress);
  }

  /** @type {import('jest-runner').CallbackTestRunnerInterface['runTests']} */
  runTests = async (tests, watcher, onStart, onResult, onFailure, { serial }) => {
    // Before the workers start, so that they inherit it.
    runSeed();
    const waiting = [...tests];
    /** @param {FileRunner} runner */
    const drain = async (runner) => {
      for (let test = waiting.shift(); test !== undefined && !watcher.isInterrupted(); test = waiting.shift()) {
        const current = test;
        await onStart(current);
        this.#record({ path: current.path });
        await runner.runFile(current.path, this.globalConfig, current.context.config).then(
          async ({ hasTimedOut, ...result }) => {
            this.#record({ path: current.path, result: { ...resultOfFile(result), isSample: takeHasSampled() } });
            await onResult(current, result);
            // tools/test.mjs has the result from the progress, kills what is left, and gives the remaining files a new process.
            if (hasTimedOut && this.globalConfig.outputFile !== undefined) process.exit(1);
          },
          (error) => {
            this.#record({ path: current.path, result: failure('the file failed outside its tests') });
            return onFailure(current, error);
          },
        );
      }
    };
    if (serial) return drain(await import('./run-file.mjs'));

    /** @type {typeof import('jest-worker')} */
    const { Worker } = createRequire(import.meta.url)('jest-worker');
    const numWorkers = Math.min(this.globalConfig.maxWorkers, tests.length);
    const workers = new Worker(join(import.meta.dirname, 'run-file.mjs'), {
      exposedMethods: ['runFile'],
      numWorkers,
      maxRetries: 0,
      forkOptions: { stdio: ['ignore', 'inherit', 'inherit', 'ipc'], serialization: 'json' },
    });
    await Promise.all(Array.from({ length: numWorkers }, () => drain(/** @type {FileRunner} */ (/** @type {unknown} */ (workers)))));
    await workers.end();
  };
}
