/**
 * The packages ship a newer Node than most hosts test with. Our jest runner patches Node's modules, and the checks of certificates
 * depend on its OpenSSL. The `checkout` suites run all of `npm test` on each version.
 */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { install } from '../../tools/downloads/install.mjs';
import { ROOT } from '../harness/root.js';

const FILE = 'apps/incusd/src/ingress/certificates/certificate-files.test.ts';

test('the tests of certificate uploads pass on the packaged Node', () => {
  const node = join(install('node-24'), 'bin/node');
  const args = ['node_modules/jest/bin/jest.js', '--runInBand', '--runTestsByPath', FILE];
  const { status, stderr } = spawnSync(node, args, { cwd: ROOT, encoding: 'utf8' });
  expect(stderr).toContain('1 passed, 1 total');
  expect(status).toBe(0);
});
