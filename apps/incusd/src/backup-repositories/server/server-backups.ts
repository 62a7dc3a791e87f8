import { Injectable } from '@nestjs/common';
import { notImplemented } from '@incus/base/fault.js';
import type { SavedSnapshot } from '@incus/drivers/restic/save-files.js';
import type { BackupOrder } from '../core/work-order.js';

/** Backs up the control plane. */
@Injectable()
export class ServerBackups {
  /** The host of its snapshots in restic: those of one series count together for `server.keep`. */
  series(): string {
    return 'server';
  }

  save(_order: BackupOrder): Promise<SavedSnapshot> {
    return Promise.reject(notImplemented('backups of the control plane'));
  }
}
