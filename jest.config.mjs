/** One configuration for every kind of test; the projects differ only in where their files are. */

/** @type {Record<string, string[]>} */
export const DIRECTORIES = {
  unit: ['libs', 'apps', 'tools', 'test/engines'],
  simulation: ['test/simulation'],
  conformance: ['test/conformance'],
  system: ['test/system'],
  installed: ['test/installed'],
  release: ['test/release'],
};

export default {
  // Not what a test should take, but what a busy machine may make of it.
  testTimeout: 180_000,
  watchman: false,
  projects: Object.entries(DIRECTORIES).map(([displayName, directories]) => ({
    displayName,
    rootDir: import.meta.dirname,
    roots: directories.map((directory) => `<rootDir>/${directory}`),
    testMatch: ['**/*.test.ts'],
    modulePathIgnorePatterns: ['/dist/'],
    // The runner compiles TypeScript itself.
    runner: '<rootDir>/tools/test/jest/runner.mjs',
    transform: {},
    injectGlobals: false,
  })),
};
