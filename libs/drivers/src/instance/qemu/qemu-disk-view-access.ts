import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import { isProvable } from '../../disk/changes/disk-proof.js';
import type { DiskViewAccess } from '../capabilities/disk-views.js';
import type { ExecRequest } from '../sessions.js';
import type { VmSpec } from '../spec/instance-spec.js';
import type { QemuRuntime } from './lifecycle/qemu-runtime.js';
import { blockNodes } from './monitor/block-nodes.js';
import { unlessHung } from './monitor/qmp-client.js';
import { holdQemu } from './nbd/change-handover.js';
import { ownBitmaps, removeBitmap } from './nbd/mark-bitmaps.js';
import { openDiskViews } from './nbd/vm-disk-views.js';
import type { RunningVm } from './process/running-vm.js';
import { filesOf } from './process/vm-start.js';

/** QEMU first completes the guest's open requests. */
const OPEN_WAIT_MS = 60_000;
const FLUSH_WAIT_MS = 5_000;
const SYNC: ExecRequest = {
  command: ['sync'],
  environment: { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' },
  user: 0,
  group: 0,
  cwd: '/',
  terminal: undefined,
};

export function qemuDiskViewAccess(runtime: QemuRuntime): DiskViewAccess<VmSpec> {
  /** A guest whose flush hangs gets no second one. */
  const flushing = new WeakSet<RunningVm>();

  async function flush(vm: RunningVm, spec: VmSpec): Promise<void> {
    if (runtime.agents === undefined || !(await runtime.links.isUp(vm, spec))) return;
    // The output is never read, so that a hostile agent cannot keep the daemon busy with it.
    const { stdin, stdout, stderr, exited } = await runtime.agents.exec(spec, SYNC);
    stdin.end();
    const status = await exited.finally(() => [stdout, stderr].map((stream) => stream?.destroy()));
    if (status !== 0) throw new Fault('internal', `"sync" in the guest exited with status ${status}`);
  }

  return {
    async open(spec, disks) {
      const { monitor, process } = await runtime.vms.require(spec);
      const { folder } = filesOf(runtime.paths, spec.key);
      // Fails within seconds if QEMU hangs.
      await monitor.look('query-status');
      const provable = await Promise.all(disks.map(async ({ path, order }) => order !== undefined && isProvable(path)));
      const held = provable.includes(true) ? holdQemu(monitor, folder, spec) : Promise.resolve();
      const opening = held.then(() => openDiskViews(runtime.changes, { monitor, pid: process.pid, folder }, disks));
      return unlessHung(opening, OPEN_WAIT_MS).catch((error: unknown) => {
        // QEMU may still complete the export. The caller gets the first error.
        void opening.then((late) => late?.close().catch(runtime.changes.onProblem)).catch(() => undefined);
        throw error;
      });
    },
    async removeBitmaps(ref, bitmaps) {
      const vm = await runtime.vms.find(ref);
      if (vm === undefined) return;
      await vm.monitor.look('query-status');
      for (const node of await blockNodes(vm.monitor))
        for (const bitmap of ownBitmaps(node)) if (bitmaps.includes(bitmap)) await removeBitmap(vm.monitor, node, bitmap);
    },
    async flushGuest(spec) {
      const vm = await runtime.vms.require(spec);
      if (flushing.has(vm)) throw new Fault('unavailable', 'The guest has not finished its previous flush');
      flushing.add(vm);
      const flushed = flush(vm, spec).finally(() => flushing.delete(vm));
      if (await Promise.race([flushed.then(() => false), pause(FLUSH_WAIT_MS, true, { ref: false })]))
        throw new Fault('unavailable', `The guest did not flush its file systems within ${FLUSH_WAIT_MS / 1000} seconds`);
    },
  };
}
