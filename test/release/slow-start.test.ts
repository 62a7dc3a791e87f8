/** A start that outlasts its time limit, as on a disk that does not answer. A hook of LXC stands in for the disk. */
import { expect, jest, test } from '@jest/globals';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { bed, groupsNamed, hostCommand, never, specOf, start, useBed, when } from '../fixtures/lxc-bed.js';

jest.setTimeout(240_000);

/** Before the container has a process, inside its namespaces, and after the daemon's record of it. */
const HOOKS = ['pre-start', 'mount', 'start-host'];

async function hangIn(hook: string): Promise<void> {
  const gate = join(bed.base, `gate-${hook}`);
  const config = { 'raw.lxc': `lxc.hook.${hook} = sh -c 'while [ -e ${gate} ]; do sleep 1; done'` };
  const spec = specOf(hook, { config });
  writeFileSync(gate, '');
  try {
    await expect(bed.driver.start(spec, never)).rejects.toThrow('The container did not start within 60 s');
    const processes = hostCommand('ps', '-eo', 'args').split('\n');
    expect(processes.filter((line) => line.includes(spec.key) || line.includes(gate))).toEqual([]);
    expect(groupsNamed(spec.key)).toEqual([]);
    expect(['run', 'devices'].filter((name) => existsSync(join(bed.base, name, spec.key)))).toEqual([]);
  } finally {
    rmSync(gate);
  }
  await start(spec);
}

when('a start that hangs', () => {
  useBed();

  // All at once, because each waits for the limit.
  test('says so, leaves nothing, and can be repeated', async () => {
    const outcomes = await Promise.allSettled(HOOKS.map(hangIn));
    expect(outcomes).toEqual(HOOKS.map(() => ({ status: 'fulfilled', value: undefined })));
    expect(bed.stops).toEqual([]);
  });
});
