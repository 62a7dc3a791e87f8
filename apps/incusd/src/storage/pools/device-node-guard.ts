import { Inject, Injectable } from '@nestjs/common';
import type { Store } from '@incus/db/store/store.js';
import type { DeviceNodePolicy, RemovedNodes, VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { allowsDeviceNodes, removedNodesMessage } from './device-node-policy.js';

/** Tells the drivers which volumes may keep device nodes, and reports the nodes that they removed. */
@Injectable()
export class DeviceNodeGuard implements DeviceNodePolicy {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Log private readonly log: Log,
  ) {}

  areAllowed(volume: VolumeRef): boolean {
    return this.store.readNow((view) => allowsDeviceNodes(view, volume));
  }

  removed(volume: VolumeRef, nodes: RemovedNodes): void {
    const message = removedNodesMessage(volume, nodes);
    this.log.warn({ volume: volume.diskName }, message);
    this.warnings.report({ kind: 'deviceNodesRemoved', message });
  }
}
