import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import type { ChangeRecords } from '../../disk/changes/change-records.js';
import type { VmSpec } from '../spec/instance-spec.js';
import type { NbdAccess } from '../capabilities/nbd.js';
import type { KnownVms } from './process/known-vms.js';
import { filesOf, type QemuPaths } from './process/vm-start.js';
import type { QmpClient } from './monitor/qmp-client.js';
import { bitmapsOf, type BlockNode, blockNodes } from './monitor/block-nodes.js';
import { nodeOfDevice } from './block/disk-switch.js';
import { serveDisk } from './nbd/disk-server.js';
import { serveSnapshot } from './nbd/snapshot-server.js';

export function qemuNbdAccess(paths: QemuPaths, machines: KnownVms, changes: ChangeRecords): NbdAccess<VmSpec> {
  async function diskOf(spec: VmSpec, device: string): Promise<{ readonly monitor: QmpClient; readonly node: BlockNode }> {
    const { monitor } = await machines.require(spec);
    const node = nodeOfDevice(await blockNodes(monitor), device);
    if (node === undefined) throw invalid(`The running instance does not have the disk ${quote(device)}`);
    return { monitor, node };
  }

  return {
    async serveDisk(path, isWritable) {
      if (isWritable) await changes.invalidate(path);
      return serveDisk(paths.runDir, path, isWritable);
    },
    serveSnapshot: async (spec, exports) => serveSnapshot((await machines.require(spec)).monitor, filesOf(paths, spec.key).folder, exports),
    bitmaps: async (spec, device) => bitmapsOf((await diskOf(spec, device)).node),
    async addBitmap(spec, device, { name, granularity, disabled }) {
      const { monitor, node } = await diskOf(spec, device);
      await monitor.run('block-dirty-bitmap-add', {
        node: node['node-name'],
        name,
        disabled,
        ...(granularity === 0 ? {} : { granularity }),
      });
    },
    async removeBitmap(spec, device, name) {
      const { monitor, node } = await diskOf(spec, device);
      await monitor.run('block-dirty-bitmap-remove', { node: node['node-name'], name });
    },
  };
}
