import { beforeAll } from '@jest/globals';
import { machinesAreUsable } from '../fixtures/machine.js';
import { describeIf } from '../fixtures/skip.js';
import { judge } from './judge.js';
import { playLocally } from './local.js';
import { hostHas } from './needs.js';
import type { Results } from './row.js';
import { VM_TRIALS } from './table.js';

describeIf(machinesAreUsable(), 'needs root and QEMU on x86_64')('the root of a VM tries to lift its restrictions', () => {
  let results: Results;

  beforeAll(async () => {
    results = await playLocally(VM_TRIALS, { flavour: 'ours', withVm: true });
  }, 900_000);

  judge(VM_TRIALS, () => results, hostHas);
});
