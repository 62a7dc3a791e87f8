import { Injectable } from '@nestjs/common';

/**
 * Serializes changes of networks on this member: two creations must not pick the same subnet, and a network must not be changed while it is
 * started, renamed or removed. Reads never wait.
 */
@Injectable()
export class NetworkTurns {
  private tail: Promise<unknown> = Promise.resolve();

  take<T>(work: () => Promise<T>): Promise<T> {
    const turn = this.tail.then(work, work);
    this.tail = turn.catch(() => undefined);
    return turn;
  }
}
