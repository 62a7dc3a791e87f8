import { conflict } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { PoolSpec, SnapshotRef, VolumeRef, VolumeSpec } from '../contract/specs.js';
import type { Transfers } from '../contract/transfers.js';
import { snapshotPath, snapshotsPath, sourcePath, volumePath } from '../layout/volume-layout.js';
import { receiveDocument, sendDocument } from '../transport/channel.js';
import { type ReceiveOrder, rsyncType, type SendOrder, type TransferType } from '../transport/volume-transfer.js';
import { rename, rm } from '../../host/lanes/files.js';
import type { FakeSteps } from './fake-steps.js';
import { exists, formerOf, readFiles, writeFiles } from './fake-trees.js';

/** Works only between fakes: a tree is sent as a list of its plain files. */
export class FakeTransfers implements Transfers {
  constructor(private readonly steps: FakeSteps) {}

  types(pool: PoolSpec): readonly TransferType[] {
    return [rsyncType(pool)];
  }

  canStreamSnapshots(): Promise<boolean> {
    return Promise.resolve(true);
  }

  async send(pool: PoolSpec, from: VolumeRef | SnapshotRef, order: SendOrder): Promise<void> {
    await this.steps.run('sendOver', order.signal);
    for (const snapshot of order.snapshots) await sendDocument(order.channel, await readFiles(snapshotPath(pool, { ...from, snapshot })));
    await sendDocument(order.channel, await readFiles(order.captured ?? sourcePath({ pool, from })));
  }

  async receive(pool: PoolSpec, volume: VolumeSpec, order: ReceiveOrder): Promise<void> {
    await this.steps.run('receiveOver', order.signal);
    const path = volumePath(pool, volume);
    if (!order.refresh && (await exists(path))) throw conflict(`Volume path "${path}" already exists`, coded('name-taken'));
    const trees: (readonly [string, unknown])[] = [];
    for (const snapshot of order.snapshots) trees.push([snapshotPath(pool, { ...volume, snapshot }), await receiveDocument(order.channel)]);
    for (let pass = 0; pass < (order.twice ? 2 : 1); pass++) trees.push([path, await receiveDocument(order.channel)]);
    if (order.refresh) await rename(path, formerOf(path));
    await Undo.run(async (undo) => {
      for (const made of order.refresh ? [] : [path, snapshotsPath(pool, volume)])
        undo.add('remove the received content', () => rm(made, { recursive: true, force: true }));
      for (const [target, files] of trees) await writeFiles(target, files as Record<string, string | null>);
    });
  }
}
