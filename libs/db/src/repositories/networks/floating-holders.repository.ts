/** Which member holds a floating address (decision 80). An address without a row is free. */
import type { Tx, View } from '../../store/store.js';

/** As `promisedMs`: until the holder takes the promise back, or leaves the cluster. */
export const UNLIMITED = -1;

export interface FloatingHolder {
  /** Differs for each claim and each promise. */
  readonly id: number;
  readonly address: string;
  readonly nodeId: number;
  /** The holder's interface. Empty for an address that is only announced by BGP. */
  readonly link: string;
  /** Others leave the address alone for this long after they have first seen the row. */
  readonly promisedMs: number;
}

const HOLDERS = 'SELECT id, address, node_id AS nodeId, link, promised_ms AS promisedMs FROM floating_holders';

export const listHolders = (view: View): FloatingHolder[] => view.all(`${HOLDERS} ORDER BY id`);

export const findHolder = (view: View, address: string): FloatingHolder | undefined => view.get(`${HOLDERS} WHERE address = ?`, address);

export function putHolder(tx: Tx, { address, nodeId, link, promisedMs }: Omit<FloatingHolder, 'id'>): void {
  tx.run('DELETE FROM floating_holders WHERE address = ?', address);
  const values = [tx.nextId('floating_holders'), address, nodeId, link, promisedMs];
  tx.run('INSERT INTO floating_holders (id, address, node_id, link, promised_ms) VALUES (?, ?, ?, ?, ?)', ...values);
}

/** Does nothing if a different member has the address by now. */
export const deleteHolder = (tx: Tx, address: string, nodeId: number): void =>
  void tx.run('DELETE FROM floating_holders WHERE address = ? AND node_id = ?', address, nodeId);
