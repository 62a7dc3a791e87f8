/** The forwards that led to services which were deleted, until the stack has those services again. */
import type { NetworkForwardPort } from '@incus/api/networks/network-forward.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { NetworkLoadBalancerPut } from '@incus/api/networks/network-load-balancer.js';
import type { Tx, View } from '../../store/store.types.js';
import { POLICY_TABLE } from './stack-policy.repository.js';

const KEY = 'volatile.forwards';

/** The part of a forward or a load balancer that led to one service. */
export interface WaitingForward {
  readonly service: string;
  /** As the stack's file named it. */
  readonly image: string;
  readonly network: { readonly id: number; readonly name: string };
  readonly listenAddress: string;
  readonly description: string;
  /** It has `target_address` only if that was the service. */
  readonly config: ConfigMap;
  readonly ports: readonly NetworkForwardPort[];
  /** Only for a load balancer: the backends that were the service, and the ports with only those. `ports` is empty then. */
  readonly balancer?: Pick<NetworkLoadBalancerPut, 'backends' | 'ports'> | undefined;
  /** The address that the service had. */
  readonly target: string;
}

export function waitingForwardsOf(view: View, stackId: number): WaitingForward[] {
  const row = view.get<{ value: string }>(`SELECT value FROM ${POLICY_TABLE} WHERE set_id = ? AND key = ?`, stackId, KEY);
  return JSON.parse(row?.value ?? '[]') as WaitingForward[];
}

export function setWaitingForwards(tx: Tx, stackId: number, forwards: readonly WaitingForward[]): void {
  tx.run(`DELETE FROM ${POLICY_TABLE} WHERE set_id = ? AND key = ?`, stackId, KEY);
  if (forwards.length === 0) return;
  const sql = `INSERT INTO ${POLICY_TABLE} (id, set_id, key, value, is_adopted) VALUES (?, ?, ?, ?, 1)`;
  tx.run(sql, tx.nextId(POLICY_TABLE), stackId, KEY, JSON.stringify(forwards));
}
