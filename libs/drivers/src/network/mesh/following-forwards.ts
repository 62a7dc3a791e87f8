/** The rules for forwards whose address follows their targets, so that their TCP connections outlast a move (decision 151). */
import { canonicalValue } from '../addresses/canonical-values.js';
import { targetsOf } from '../firewall/forward-rules.js';
import { setsOf } from '../floating/address-guard.js';
import type { MeshPlan } from './mesh-plan.js';

/**
 * For the postrouting hook, before a connection gets this member's address as its source. The target would reset an open connection for
 * that. Instead the client sends its packet again, and the address has then arrived where the target is.
 */
export function followingLines({ spec }: MeshPlan): string[] {
  const { following = [], localTargets = [] } = spec.mesh?.listeners ?? {};
  const isAway = (target: string): boolean => target !== '' && !localTargets.includes(canonicalValue(target));
  const left = (spec.forwards ?? []).filter((one) => following.includes(one.listenAddress) && targetsOf(one).some(isAway));
  // A NAT chain sees only packets of connections that the host does not know.
  return setsOf(left.map(({ listenAddress }) => listenAddress)).map(
    ([ip, set]) => `ct status dnat ct original ${ip} daddr ${set} tcp flags & syn == 0 drop`,
  );
}
