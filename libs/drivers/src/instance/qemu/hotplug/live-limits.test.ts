import { expect, test } from '@jest/globals';
import type { VmSpec } from '../../spec/instance-spec.js';
import { setCpus } from './live-limits.js';
import type { QemuHost } from '../host/qemu-host.js';
import type { QmpClient } from '../monitor/qmp-client.js';

/** A guest that booted with two CPUs, and has no place for a third. */
function guest(): { readonly monitor: QmpClient; readonly removed: string[] } {
  const removed: string[] = [];
  const answers: Readonly<Record<string, unknown>> = {
    'query-hotpluggable-cpus': [
      { type: 'cpu', props: { 'socket-id': 1 }, 'qom-path': '/machine/unattached/device[2]' },
      { type: 'cpu', props: { 'socket-id': 0 }, 'qom-path': '/machine/unattached/device[0]' },
    ],
    'query-cpus-fast': [],
  };
  const run = async (command: string, { id }: { readonly id?: string } = {}): Promise<unknown> => {
    if (command === 'device_del') removed.push(id ?? '');
    return answers[command];
  };
  return { monitor: { run } as unknown as QmpClient, removed };
}

const spec = (limit: string): VmSpec => ({ id: 1, architecture: 'x86_64', config: { 'limits.cpu': limit } }) as unknown as VmSpec;
const host = (accelerator: QemuHost['accelerator']): QemuHost =>
  ({ accelerator, cpus: [0, 1], numaNodes: new Map() }) as unknown as QemuHost;

test('the last CPU goes, but waits for the next start where it is emulated', async () => {
  const [real, emulated] = [guest(), guest()];
  await setCpus(real.monitor, spec('1'), host('kvm'));
  expect(real.removed).toEqual(['/machine/unattached/device[2]']);
  await setCpus(emulated.monitor, spec('1'), host('tcg'));
  expect(emulated.removed).toEqual([]);
});

test('more CPUs than there are places for are refused', async () => {
  await expect(setCpus(guest().monitor, spec('3'), host('kvm'))).rejects.toThrow('Cannot allocate more CPUs than available: 2');
});
