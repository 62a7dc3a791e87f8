/** An image that a launch has cached in `default` counts towards `limits.disk` of the launch's project, for as long as it is cached. */
import type { Tx, View } from '../../store/store.js';

export function chargeImage(tx: Tx, imageId: number, projectId: number): void {
  tx.run('INSERT INTO images_charges (image_id, project_id) VALUES (?, ?)', imageId, projectId);
}

export function dropImageCharge(tx: Tx, imageId: number): void {
  tx.run('DELETE FROM images_charges WHERE image_id = ?', imageId);
}

export function chargedProjectOf(view: View, imageId: number): string | undefined {
  const sql = 'SELECT p.name FROM images_charges c JOIN projects p ON p.id = c.project_id WHERE c.image_id = ?';
  return view.get<{ name: string }>(sql, imageId)?.name;
}

export function chargedBytesOf(view: View, projectId: number): number {
  const sql = 'SELECT SUM(i.size) AS bytes FROM images_charges c JOIN images i ON i.id = c.image_id WHERE c.project_id = ?';
  return view.get<{ bytes: number | null }>(sql, projectId)?.bytes ?? 0;
}
