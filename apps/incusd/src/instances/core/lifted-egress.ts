/** An egress list is policy, so the caller is warned of each change that leaves an instance without one. */
import { EGRESS_KEY } from '@incus/api/instances/egress-config.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { hasEgressList } from '@incus/db/repositories/networks/egress.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';

type Limited = Pick<InstanceRecord, 'project' | 'expandedConfig'>;
type Warned = Pick<Caller, 'warn'> | undefined;

const TO_CLOSE = `To allow nothing, set ${EGRESS_KEY}=none`;

export const liftsEgress = (view: View, before: Limited, after: Limited): boolean =>
  hasEgressList(view, before) && !hasEgressList(view, after);

/** @param before The instance itself, or the source of a copy or an import. */
export function warnOfLiftedEgress(view: View, caller: Warned, before: Limited, after: Limited & { readonly name: string }): void {
  if (liftsEgress(view, before, after))
    caller?.warn?.(`Instance ${quote(after.name)} loses its egress list, and can reach every site. ${TO_CLOSE}`);
}

/** A script that passes an empty variable means the opposite. */
export function warnOfEmptyEgress(caller: Warned, config: ConfigMap): void {
  if (config[EGRESS_KEY] === '') caller?.warn?.(`An empty ${quote(EGRESS_KEY)} is no egress list, and limits nothing. ${TO_CLOSE}`);
}

/** For a change of a profile or a project. */
export function warnOfRemovedEgress(caller: Warned, owner: string, before: ConfigMap, after: ConfigMap): void {
  if (!before[EGRESS_KEY] || after[EGRESS_KEY]) return warnOfEmptyEgress(caller, after);
  caller?.warn?.(`${owner} loses its egress list. Its instances that have no other list can reach every site. ${TO_CLOSE}`);
}
