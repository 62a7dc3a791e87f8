/** The loops that run during a session. Each ends with it; an error ends the session. */
import { messageOf } from '@incus/base/fault.js';
import type { Compactor } from './compactor.js';
import type { Presence } from './presence.js';
import type { Session } from './session.js';
import type { EtcdTuning } from './tuning.js';

/** After a failed compaction. */
const RETRY_MS = 30_000;

const rest = (session: Session, ms: number): Promise<boolean> => session.changes.until(() => session.isOver(), ms);

/** Renews the lease, and tests that the endpoint answers and that its watch delivers. */
export async function keepConnected(session: Session, presence: Presence, { beatMs, answerMs }: EtcdTuning): Promise<void> {
  for (let [older, old] = [0, 0]; !session.isOver(); await rest(session, beatMs)) {
    const [head] = await Promise.all([session.readHead(answerMs), presence.renew(session)]);
    if (session.head < older) throw new Error('the watch has stalled');
    [older, old] = [old, head];
  }
}

export async function keepPresent(session: Session, presence: Presence, isActive: () => boolean): Promise<void> {
  while (!session.isOver()) {
    const changed = session.changes.next();
    if (isActive()) await presence.reconcile(session);
    await changed;
  }
}

export async function keepCompact(
  session: Session,
  compactor: Compactor,
  { isInCharge, onWarning }: { readonly isInCharge: () => boolean; readonly onWarning: (message: string) => void },
): Promise<void> {
  // A new leader looks at once, since it does not know how long the log is.
  for (let dueAtBytes = 0; !session.isOver();) {
    if (!isInCharge()) dueAtBytes = 0;
    if (!isInCharge() || session.watchedBytes < dueAtBytes) {
      await session.changes.next();
      continue;
    }
    try {
      const { watchedBytes } = session;
      dueAtBytes = watchedBytes + (await compactor.run(session));
    } catch (error) {
      if (!session.isOver()) onWarning(`could not compact the log in etcd: ${messageOf(error)}`);
      await rest(session, RETRY_MS);
    }
  }
}
