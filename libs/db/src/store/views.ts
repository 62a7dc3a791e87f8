import { invariant } from '@incus/base/invariant.js';
import type { Connection } from '../sqlite/connection.js';
import type { Replica } from './replica.js';
import type { AnnouncedEvent, CommittedEvent, Revision, Tx, View } from './store.types.js';

/** What a read sees. */
export const viewOf = (connection: Pick<Connection, 'all' | 'get'>, revision: Revision): View => ({
  all: (sql, ...params) => connection.all(sql, ...params),
  get: (sql, ...params) => connection.get(sql, ...params),
  revision,
});

/** What the work of a transaction is given. @param isOver Nothing can be done with it any more. */
export function txOf(
  { writer, dataSource }: Pick<Replica, 'writer' | 'dataSource'>,
  revision: Revision,
  { events, location, nextId, isOver }: TxParts,
): Tx {
  const open = (): Connection => {
    invariant(!isOver(), 'a transaction is not used after its end');
    return writer;
  };
  const tx: Tx = {
    all: (sql, ...params) => open().all(sql, ...params),
    get: (sql, ...params) => open().get(sql, ...params),
    revision,
    manager: dataSource.manager,
    run: (sql, ...params) => open().run(sql, ...params),
    nextId,
    emit: (event) => {
      event.check?.(tx);
      events.push({ ...event, atMs: Date.now(), location: location?.() ?? 'none' });
    },
  };
  return tx;
}

interface TxParts {
  /** Takes what the work announces. */
  readonly events: (AnnouncedEvent & CommittedEvent)[];
  readonly location: (() => string) | undefined;
  readonly nextId: Tx['nextId'];
  readonly isOver: () => boolean;
}
