import { sharedFact } from '../../store/shared-facts.js';
import type { View } from '../../store/store.types.js';

/** A daemon also serves on the previous schema, which lacks the newest tables. */
export const hasTable = sharedFact(
  (view: Pick<View, 'all'>, name: string): boolean => view.all('SELECT 1 FROM sqlite_schema WHERE name = ?', name).length > 0,
);
