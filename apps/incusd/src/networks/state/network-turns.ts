import { Injectable } from '@nestjs/common';

/**
 * Lets one change of networks at a time happen on this member: two creations must not pick the same subnet, and a
 * network must not be changed while it is brought up, renamed or removed. Reading never waits.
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
