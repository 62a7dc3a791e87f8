/** Which policy an instance has after it gets an earlier configuration (decision 135). */
import { isPolicyKey, type KeyRole, roleOfKey } from '@incus/api/instances/key-roles.js';
import { REPLICATION_MEMBERS } from '@incus/api/instances/replication.js';
import { isHostDataDisk } from '@incus/api/server/stack.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { widerPolicy } from '@incus/api/values/keep-policy.js';
import { expand, inheritedBy, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import type { Caller } from '../../core/access/caller.js';
import { effect } from '../../core/changes/participant.js';
import { staysWithMember } from './stays-with-member.js';

interface Rule {
  /** These families stay even if the instance has none of their keys. */
  readonly stays: readonly KeyRole[];
  /** These are rewound even if it has. */
  readonly rewinds: readonly KeyRole[] | 'the rest';
}

const RULES = {
  // Stock Incus has these two families, and rewinds them.
  snapshot: { stays: ['deadline'], rewinds: ['snapshots', 'protection'] },
  rollback: { stays: ['deadline'], rewinds: [] },
  backup: { stays: ['deadline', 'backups', 'backupScope'], rewinds: [] },
  everything: { stays: ['deadline'], rewinds: 'the rest' },
} as const satisfies Readonly<Record<string, Rule>>;

/** The restore of a snapshot, the rollback of a stack, a restore in place, or any of them that is asked to rewind policy too. */
export type Rewind = keyof typeof RULES;

const KEEP_KEY = 'backups.keep';
const DISK_BACKUP = 'source.backup';
const EVACUATE_KEY = 'cluster.evacuate';

const expandedOf = (instance: InstanceRecord, config: ConfigMap): ConfigMap =>
  expand({ config, devices: {} }, inheritedBy(instance)).config;

/** `cluster.evacuate` is content, as in Incus. But an earlier `stop` would turn the failover of a replicated instance off. */
function wouldEndFailover(instance: InstanceRecord, earlier: ConfigMap): boolean {
  const failsOver = Boolean(instance.expandedConfig[REPLICATION_MEMBERS]) && !staysWithMember(instance);
  return failsOver && staysWithMember({ expandedConfig: expandedOf(instance, earlier) });
}

/** `earlier` with the present keys of each family that the instance has now, also from a profile or its stack. */
export function withPresentPolicy(instance: InstanceRecord, earlier: ConfigMap, rewind: Rewind): ConfigMap {
  const { stays, rewinds }: Rule = RULES[rewind];
  const present = Object.keys(instance.expandedConfig).filter(isPolicyKey).map(roleOfKey);
  const kept = new Set([...stays, ...present.filter((family) => rewinds !== 'the rest' && !rewinds.some((one) => one === family))]);
  const keepsFailover = rewinds !== 'the rest' && wouldEndFailover(instance, earlier);
  const isKept = (key: string): boolean => {
    // `routesForRollback` has decided on these, with their routes.
    if (roleOfKey(key) === 'visitors') return false;
    return kept.has(roleOfKey(key)) || (keepsFailover && key === EVACUATE_KEY);
  };
  const config = Object.fromEntries([
    ...Object.entries(earlier).filter(([key]) => !isKept(key)),
    ...Object.entries(instance.config).filter(([key]) => isKept(key)),
  ]);
  if (rewinds === 'the rest') return config;
  // The next prune would apply a `backups.keep` that comes back to the backups that were made since.
  const keep = expandedOf(instance, config)[KEEP_KEY] ?? '';
  const wider = widerPolicy(keep, instance.expandedConfig[KEEP_KEY] ?? '');
  return wider === keep ? config : { ...config, [KEEP_KEY]: wider };
}

/** `earlier`, in which a host path that is backed up now stays so. */
export function withPresentDiskPolicy({ devices }: InstanceRecord, earlier: DevicesMap, rewind: Rewind): DevicesMap {
  if (rewind === 'everything') return earlier;
  const backedUp = Object.values(devices).flatMap((disk) => (isTrue(disk[DISK_BACKUP]) ? [disk['source']] : []));
  const withPolicy = (disk: ConfigMap): ConfigMap =>
    isHostDataDisk(disk) && backedUp.includes(disk['source']) ? { ...disk, [DISK_BACKUP]: 'true' } : disk;
  return Object.fromEntries(Object.entries(earlier).map(([name, device]) => [name, withPolicy(device)]));
}

/** The keys of policy whose values differ. Nothing but its own commands changes a deadline, so that is left out. */
export const policyDifferences = (one: ConfigMap, other: ConfigMap): string[] =>
  Object.keys({ ...one, ...other })
    .filter((key) => isPolicyKey(key) && roleOfKey(key) !== 'deadline' && (one[key] ?? '') !== (other[key] ?? ''))
    .sort();

/** What a user may not expect of a restore. */
export interface PolicyOutcome {
  /** The keys that differ from those of the snapshot or backup. */
  readonly kept: readonly string[];
  /** The keys that have changed because policy was rewound too. */
  readonly rewound: readonly string[];
}

export function policyOutcome(instance: InstanceRecord, earlier: ConfigMap, restored: InstanceRecord, rewind: Rewind): PolicyOutcome {
  if (rewind === 'everything') return { kept: [], rewound: policyDifferences(instance.expandedConfig, restored.expandedConfig) };
  const kept = policyDifferences(expandedOf(instance, earlier), restored.expandedConfig);
  return { kept: wouldEndFailover(instance, earlier) ? [...kept, EVACUATE_KEY] : kept, rewound: [] };
}

export function reportPolicy({ warn }: Pick<Caller, 'warn'>, instance: string, { kept, rewound }: PolicyOutcome): void {
  if (kept.length > 0) warn?.(`Instance ${quote(instance)} keeps its present ${kept.join(', ')}. Only --rewind-policy rewinds policy`);
  if (rewound.length > 0) warn?.(`The policy of instance ${quote(instance)} is rewound too: ${rewound.join(', ')}`);
}

export const policyEffects = (instance: string, { kept, rewound }: PolicyOutcome): ChangeEffect[] => [
  ...(kept.length === 0 ? [] : [effect('keep', 'instance', instance, `its present ${kept.join(', ')}`)]),
  ...(rewound.length === 0 ? [] : [effect('replace', 'instance', instance, `its ${rewound.join(', ')}`)]),
];
