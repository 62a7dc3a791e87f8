import { type Fault, invalid } from '@incus/base/fault.js';
import { WITNESS_ROLE } from '@incus/api/cluster/witness.js';
import { quote } from '@incus/api/values/go-text.js';
import type { View } from '../../store/store.js';

/** In `nodes_roles`. Far from the numbers of Incus, which adds roles of its own. */
export const WITNESS_ROLE_NUMBER = 100;

/** A witness votes and holds nothing. The other members are servers. */
export const isWitness = ({ roles }: { readonly roles: readonly string[] }): boolean => roles.includes(WITNESS_ROLE);

/** @param objects Such as `storage pools`. */
export const witnessHoldsNo = (name: string, objects: string): Fault =>
  invalid(`Cluster member ${quote(name)} is a witness and holds no ${objects}. Use a different member`);

/** Every write that gives a member an object calls this, so it does not matter by which path the object arrives. @throws Fault `invalid` */
export function refuseWitness(view: View, nodeId: number | null, objects: string): void {
  const witness = view.get<{ name: string }>(
    'SELECT n.name FROM nodes_roles r JOIN nodes n ON n.id = r.node_id WHERE r.node_id = ? AND r.role = ?',
    nodeId,
    WITNESS_ROLE_NUMBER,
  );
  if (witness !== undefined) throw witnessHoldsNo(witness.name, objects);
}
