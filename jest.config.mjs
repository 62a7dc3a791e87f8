/** One configuration for every kind of test; the projects differ in where they look and how long they may take. */
const base = {
  testEnvironment: 'node',
  extensionsToTreatAsEsm: ['.ts'],
  moduleNameMapper: {
    '^@incus/incusd-app/(.*)\\.js$': '<rootDir>/apps/incusd/src/$1.ts',
    '^@incus/([a-z]+)/(.*)\\.js$': '<rootDir>/libs/$1/src/$2.ts',
    '^(\\.{1,2}/.*)\\.js$': '$1',
  },
  transform: {
    '^.+\\.ts$': [
      '@swc/jest',
      {
        jsc: {
          target: 'es2022',
          parser: { syntax: 'typescript', decorators: true },
          transform: { legacyDecorator: true, decoratorMetadata: true },
        },
        module: { type: 'es6' },
      },
    ],
  },
};
const project = (displayName, roots) => ({
  ...base,
  displayName,
  rootDir: import.meta.dirname,
  testMatch: roots.map((root) => `<rootDir>/${root}/**/*.test.ts`),
});
export default {
  // Not what a test should take, but what a busy machine may make of it.
  testTimeout: 180_000,
  projects: [
    project('unit', ['libs', 'apps', 'tools', 'test/engines']),
    project('simulation', ['test/simulation']),
    project('conformance', ['test/conformance']),
    project('system', ['test/system']),
    project('installed', ['test/installed']),
    project('release', ['test/release']),
  ],
};
