/** `jest --coverage`: reads V8's counters after each test file, in the form that jest's reporter expects. */
import { Session } from 'node:inspector/promises';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { readFileSync, writeFileSync } from 'node:fs';
import { cacheEntryOf, compile } from './compile.mjs';

/** @type {typeof import('@jest/transform')} */
const { shouldInstrument } = createRequire(import.meta.url)('@jest/transform');

const session = new Session();
session.connect();
await session.post('Profiler.enable');
await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true });

/** The reporter needs the code of each file only once. @type {Set<string>} */
const described = new Set();

/** @param {string} file */
function describe(file) {
  if (described.has(file) || !file.endsWith('.ts')) return undefined;
  described.add(file);
  const { code, map } = compile(file);
  const sourceMapPath = `${cacheEntryOf(file)}.map`;
  writeFileSync(sourceMapPath, map);
  return { code, originalCode: readFileSync(file, 'utf8'), sourceMapPath };
}

/**
 * @param {import('jest-runner').Config.GlobalConfig} globalConfig
 * @param {import('jest-runner').Config.ProjectConfig} config
 * @returns {Promise<import('@jest/test-result').V8CoverageResult>} What has run since the last call.
 */
export async function takeCoverage({ collectCoverage, collectCoverageFrom, coverageProvider }, config) {
  const { result: scripts } = await session.post('Profiler.takePreciseCoverage');
  const options = { collectCoverage, collectCoverageFrom, coverageProvider };
  return scripts
    .filter(({ url }) => url.startsWith('file:'))
    .map((script) => ({ ...script, url: fileURLToPath(script.url) }))
    .filter(({ url }) => url.startsWith(config.rootDir) && shouldInstrument(url, options, config))
    .map((result) => ({ result, codeTransformResult: describe(result.url) }));
}
