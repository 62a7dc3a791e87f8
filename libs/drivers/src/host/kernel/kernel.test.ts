import { readdirSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { loadKernelModules } from './kernel.js';

test('modules that are there already need no loading; what is no name is refused before anything is run', async () => {
  const [present = ''] = readdirSync('/sys/module');
  await loadKernelModules('');
  await loadKernelModules(`${present}, ${present.replaceAll('_', '-')}`);
  await expect(loadKernelModules('--remove')).rejects.toThrow('Invalid kernel module "--remove"');
  await expect(loadKernelModules('../etc')).rejects.toThrow('Invalid kernel module "../etc"');
  await expect(loadKernelModules('no_such_module_of_ours')).rejects.toThrow('no_such_module_of_ours');
});
