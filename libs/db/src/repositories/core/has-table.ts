import { sharedFact } from '../../store/shared-facts.js';
import type { View } from '../../store/store.types.js';

/** For a table that is newer than `OLDEST_SERVED_SCHEMA`, and for a file that is not migrated. */
export const hasTable = sharedFact(
  (view: Pick<View, 'all'>, name: string): boolean => view.all('SELECT 1 FROM sqlite_schema WHERE name = ?', name).length > 0,
);
