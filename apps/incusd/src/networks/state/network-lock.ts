import { Injectable } from '@nestjs/common';
import { Locks } from '@incus/base/locks.js';

/**
 * Serializes changes of networks on this member: two creations must not pick the same subnet, and a network must not be changed while it is
 * started, renamed or removed. Reads never wait.
 */
@Injectable()
export class NetworkLock {
  private readonly locks = new Locks();

  take<T>(work: () => Promise<T>): Promise<T> {
    return this.locks.run('networks', work);
  }
}
