import { Injectable } from '@nestjs/common';
import { noRoomForFiles } from '@incus/api/projects/project-limits.js';
import { roomForFiles } from '@incus/db/repositories/admission/stored-files.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { DiskRoom } from '@incus/drivers/image/archive/disk-room.js';
import { StoreOf } from '../../core/store.port.js';

export interface DiskClaim extends DiskRoom {
  /** Call it when the files are gone, or have a row that counts them. Safe to repeat. */
  release(): void;
}

/** Adding up a project takes too long to do it for each chunk. */
const FRESH_MS = 250;

/** The claims of one project. */
interface Account {
  claims: number;
  claimedBytes: number;
  room: { readonly bytes: number | undefined; readonly untilMs: number } | undefined;
}

/** Counts the files that are on their way into this member against `limits.disk`. See docs/decisions/0069-files-count-as-disk.md. */
@Injectable()
export class DiskClaims {
  /** By project ID. */
  private readonly accounts = new Map<number, Account>();

  constructor(@StoreOf private readonly store: Store) {}

  /** @throws Fault `not-found` */
  open(name: string): DiskClaim {
    const { id } = this.store.readNow((view) => getProject(view, name));
    const account = this.accounts.get(id) ?? { claims: 0, claimedBytes: 0, room: undefined };
    this.accounts.set(id, account);
    account.claims++;
    account.room = undefined;
    const left = (): number | undefined => this.left(id, account);
    let ownBytes: number | undefined = 0;
    return {
      get bytesLeft() {
        return left();
      },
      take: (bytes) => {
        if (ownBytes === undefined) return;
        const free = left() ?? Infinity;
        if (bytes > free)
          throw noRoomForFiles(
            this.store.readNow((view) => getProject(view, name)),
            ownBytes + free,
          );
        ownBytes += bytes;
        account.claimedBytes += bytes;
      },
      release: () => {
        if (ownBytes === undefined) return;
        account.claimedBytes -= ownBytes;
        account.room = ownBytes = undefined;
        if (--account.claims === 0) this.accounts.delete(id);
      },
    };
  }

  async during<T>(project: string, work: (claim: DiskClaim) => Promise<T>): Promise<T> {
    const claim = this.open(project);
    try {
      return await work(claim);
    } finally {
      claim.release();
    }
  }

  private left(id: number, account: Account): number | undefined {
    if (account.room === undefined || performance.now() > account.room.untilMs)
      account.room = { bytes: this.store.readNow((view) => roomForFiles(view, id)), untilMs: performance.now() + FRESH_MS };
    return account.room.bytes === undefined ? undefined : Math.max(0, account.room.bytes - account.claimedBytes);
  }
}
