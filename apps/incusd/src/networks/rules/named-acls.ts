import { faultFrom, invalid } from '@incus/base/fault.js';
import { listItems, quote } from '@incus/api/values/go-text.js';
import type { NetworkAclRule } from '@incus/api/networks/network-acl.js';
import { findNetworkAcl, listNetworkAcls, type NetworkAclRecord } from '@incus/db/repositories/networks/network-acls.repository.js';
import { findAddressSet, listAddressSetNames } from '@incus/db/repositories/networks/network-address-sets.repository.js';
import type { View } from '@incus/db/store/store.js';
import { type AclDirection, namedSubject } from '@incus/drivers/network/firewall/acl-rules.js';
import { isAddressSet, setsNamedBy } from '@incus/drivers/network/firewall/address-set-names.js';
import type { OvnAcl } from '@incus/drivers/network/ovn/ovn-network.js';
import { memoized } from '@incus/base/memoized.js';
import { coded } from '@incus/base/standard-refusal.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { setKey } from './address-sets-here.js';
import { peersNamedBy, peerSubjects } from './peer-subjects.js';

/**
 * Loads the ACLs that a `security.acls` option names.
 * @param project The project that owns the networks.
 * @param type The type of the network that they apply to. Without one, the host's firewall enforces them.
 * @throws Fault `invalid` for an ACL that does not exist, is named twice, or has subjects that the network does not support
 */
export function namedAcls(view: View, project: string, option: string | undefined, type?: string): NetworkAclRecord[] {
  const takesNames = type !== undefined && capabilitiesOf({ type }).namedAclSubjects;
  const names = listItems(option);
  const seen = new Set<string>();
  const twice = names.find((name) => seen.has(name) || !seen.add(name));
  if (twice !== undefined) throw invalid(`Network ACL ${quote(twice)} specified multiple times`);
  const keys = project === DEFAULT_PROJECT || names.length === 0 ? undefined : setKeysOf(view, project);
  return names.map((name) => {
    const acl = findNetworkAcl(view, project, name);
    if (acl === undefined) throw invalid(`Network ACL ${quote(name)} does not exist`, coded('missing ACL'));
    try {
      if (!takesNames) requireAddressSubjects(acl);
    } catch (error) {
      throw faultFrom(`Failed converting ACL ${quote(name)}`, error);
    }
    return keys === undefined ? acl : withSetKeys(acl, keys);
  });
}

/**
 * The ACLs of a project as OVN networks need them. Address sets are written into the rules while that is cheap: members of earlier
 * releases do the same, and would undo anything else. Beyond that, the rules refer to the sets.
 */
export function ovnAcls(view: View, project: string, onUnknownPeer?: (acl: string, subject: string) => void): OvnAcl[] {
  const setOf = memoized((name: string) => findAddressSet(view, project, name));
  const addressesOf = (subject: string): readonly string[] =>
    isAddressSet(subject) ? (setOf(subject.slice(1))?.addresses ?? [subject]) : [subject];
  const subjectsOf = memoized((name: string) => peerSubjects(view, name));
  return listNetworkAcls(view, project).map(({ id, name, ingress, egress }) => {
    const rules = [...ingress, ...egress];
    const named = peersNamedBy({ ingress, egress });
    for (const subject of named) if (!subjectsOf(project).has(subject)) onUnknownPeer?.(name, subject);
    const peers = named
      .filter((subject) => subjectsOf(project).has(subject))
      .map((subject) => ({ subject, network: subjectsOf(project).get(subject) }));
    const acl = { id, name, ingress, egress, ...(peers.length === 0 ? {} : { peers }) };
    const sets = setsNamedBy(rules).flatMap((set) => setOf(set) ?? []);
    if (sets.length === 0) return acl;
    const subjects = rules.flatMap((rule) => [...listItems(rule.source), ...listItems(rule.destination)]);
    const size = subjects.reduce((sum, subject) => sum + addressesOf(subject).length, 0);
    if (size > INLINE_SUBJECTS_MAX) return { ...acl, sets };
    return { ...acl, ingress: withAddresses(ingress, addressesOf), egress: withAddresses(egress, addressesOf) };
  });
}

/** The rules of one direction of the ACLs that an option names, with the addresses of their address sets. @throws Fault `invalid` */
export function inlinedAcls(
  view: View,
  project: string,
  option: string,
  direction: AclDirection,
): Pick<NetworkAclRecord, 'name' | 'ingress' | 'egress'>[] {
  const addressesOf = (subject: string): readonly string[] =>
    isAddressSet(subject) ? (findAddressSet(view, project, subject.slice(1))?.addresses ?? []) : [subject];
  return listItems(option).map((name) => {
    const acl = findNetworkAcl(view, project, name);
    if (acl === undefined) throw invalid(`Network ACL ${quote(name)} does not exist`, coded('missing ACL'));
    return { name, ingress: [], egress: [], [direction]: withAddresses(acl[direction], addressesOf) };
  });
}

const INLINE_SUBJECTS_MAX = 2_000;

const withAddresses = (rules: readonly NetworkAclRule[], addressesOf: (subject: string) => readonly string[]): NetworkAclRule[] =>
  rules.flatMap((rule) => {
    const [source, destination] = [rule.source, rule.destination].map((list) => listItems(list).flatMap(addressesOf).join(','));
    // An empty set matches no address, while an empty list would match all.
    const isEmpty = (list: string | undefined, now: string | undefined): boolean => listItems(list).length > 0 && now === '';
    if (isEmpty(rule.source, source) || isEmpty(rule.destination, destination)) return [];
    return [{ ...rule, ...(source ? { source } : {}), ...(destination ? { destination } : {}) }];
  });

/** Maps the subject `$NAME` to the set's name in this host's firewall, which holds the sets of all projects. */
const setKeysOf = (view: View, project: string): ReadonlyMap<string, string> =>
  new Map(listAddressSetNames(view).flatMap((set) => (set.project === project ? [[`$${set.name}`, `$${setKey(set)}`] as const] : [])));

function withSetKeys(acl: NetworkAclRecord, keys: ReadonlyMap<string, string>): NetworkAclRecord {
  const key = (subject: string): string => keys.get(subject) ?? subject;
  const keyed = (rule: NetworkAclRule): NetworkAclRule => ({
    ...rule,
    source: listItems(rule.source).map(key).join(','),
    destination: listItems(rule.destination).map(key).join(','),
  });
  return { ...acl, ingress: acl.ingress.map(keyed), egress: acl.egress.map(keyed) };
}

/** Refuses subjects that the host's firewall cannot resolve: other ACLs, peers, `@internal` and `@external`. @throws Fault `invalid` */
export function requireAddressSubjects(acl: Pick<NetworkAclRecord, 'ingress' | 'egress'>): void {
  for (const rule of [...acl.ingress, ...acl.egress]) {
    const named = rule.state === 'disabled' ? undefined : namedSubject(rule);
    if (named !== undefined) throw invalid(`Unsupported nftables subject ${quote(named)}`);
  }
}
