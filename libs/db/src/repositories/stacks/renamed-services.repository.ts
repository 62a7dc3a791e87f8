/** The mark of a service has the name that its file gives it. Under a different name, only its ID tells it from a copy. */
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import type { Tx, View } from '../../store/store.js';

/** False while an instance with that mark has the former name: that one, perhaps restored from a backup, has taken its place. */
export function isRenamedService(view: View, id: number, mark: string): boolean {
  const sql = `SELECT 1 FROM renamed_services r JOIN instances own ON own.id = r.instance_id WHERE r.instance_id = ? AND r.mark = ?
    AND NOT EXISTS (SELECT 1 FROM instances i JOIN instances_config c ON c.instance_id = i.id
      WHERE i.project_id = own.project_id AND i.name = r.name AND c.key = ? AND c.value = r.mark)`;
  return view.get(sql, id, mark, APPLY_KEYS.set) !== undefined;
}

/** @param service.name As in its file. */
export function keepRenamedService(tx: Tx, service: { readonly id: number; readonly mark: string; readonly name: string }): void {
  forgetRenamedService(tx, service.mark);
  tx.run('INSERT INTO renamed_services (instance_id, mark, name) VALUES (?, ?, ?)', service.id, service.mark, service.name);
}

export function forgetRenamedService(tx: Tx, mark: string): void {
  tx.run('DELETE FROM renamed_services WHERE mark = ?', mark);
}
