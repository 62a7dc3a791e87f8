import { isDeepStrictEqual } from 'node:util';
import { invalid } from '@incus/base/fault.js';
import type { SharePlan, SharesPost } from '@incus/api/access/sharing.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { projectNameError, requireName } from '@incus/api/values/names.js';
import { findColleague } from '@incus/db/repositories/access/auth-colleagues.repository.js';
import { findProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { checkUserName } from '../identity-name.js';
import { OWN_NETWORK } from './share-networks.js';
import { planProfile, type ProfileContent, unheldQuotaText } from './share-profile.js';
import { planProject, projectNotes } from './share-project.js';
import { checkPerson, isGranted } from './share-role.js';

interface Edit<T> {
  readonly before: T;
  readonly after: T;
}

/** A workflow stores it. Null: nothing to do. */
export interface ShareChanges {
  /** Only the keys that change. `before` is null for a new project. */
  readonly keys: { readonly before: ConfigMap | null; readonly after: ConfigMap } | null;
  readonly profile: Edit<ProfileContent> | null;
  readonly addsNetwork: boolean;
  readonly addsRole: boolean;
}

export interface PlannedShare {
  readonly changes: ShareChanges;
  readonly shown: SharePlan;
  /** Why the disk quota cannot hold. */
  readonly unheldQuota: string | undefined;
}

const assignments = (keys: ConfigMap): string[] => Object.entries(keys).map(([key, value]) => `${key}=${value}`);

/** The lines of the plan for the usual keys, unless they are unset or blocked. */
const KEY_TEXTS: Readonly<Record<string, (value: string) => string>> = {
  restricted: () => 'Restrict it, which forbids privileged containers, host paths, devices, and connections to the host and the LAN',
  'features.networks': (value) => (isTrue(value) ? 'Give it networks of its own' : `Set features.networks=${value}`),
  'restricted.backups': () => 'Allow exports',
  'restricted.backups.repositories': (names) => `Allow backups to ${quote(names)}`,
  'restricted.cluster.groups': (names) => `Allow instances and replicas in cluster group ${quote(names)}`,
  'restricted.devices.proxy': () => 'Allow containers to publish ports of the host',
  'restricted.ingress.domains': (domains) => `Allow routes in ${domains}`,
  'restricted.networks.mesh.subnets': (subnets) => `Reserve ${subnets} for its networks`,
  'restricted.networks.reach': (addresses) => `Let it reach ${addresses}`,
  'restricted.snapshots': () => 'Allow snapshots',
};

/** It changes nothing. @throws Fault `invalid`, `not-found`, `conflict` */
export function planShare(view: View, post: SharesPost): PlannedShare {
  checkUserName(post.name);
  if (post.project === DEFAULT_PROJECT)
    throw invalid('The project "default" cannot be shared, because other projects use its networks and images. Name a new project');
  const stored = findProject(view, post.project);
  if (stored === undefined) requireName(projectNameError, post.project);
  const { keys, config } = planProject(view, stored, post);
  const { notes, addsNetwork, ...profile } = planProfile(view, post, config);
  const before = stored ? Object.fromEntries(Object.keys(keys).map((key) => [key, stored.config[key] ?? ''])) : null;
  const changes = {
    keys: Object.keys(keys).length === 0 ? null : { before, after: keys },
    profile: isDeepStrictEqual(profile.before, profile.after) ? null : profile,
    addsNetwork,
    addsRole: !isGranted(view, post),
  };
  const isNew = findColleague(view, post.name) === undefined;
  const login = `Let user/${post.name} stay logged in, and have clients and recovery codes`;
  const shown = {
    changes: [...textsOf(post, changes), ...(isNew ? [login] : [])],
    notes: [...checkPerson(view, post), ...notes, ...projectNotes(config)],
    is_new: isNew,
  };
  return { changes, shown, unheldQuota: unheldQuotaText(view, config, profile.after) };
}

function textsOf({ project, name }: SharesPost, { keys, profile, addsNetwork, addsRole }: ShareChanges): string[] {
  const texts: string[] = [];
  if (keys?.before === null) texts.push(`Create project ${quote(project)}`);
  texts.push(...keyTexts(keys?.after ?? {}));
  if (addsNetwork) texts.push(`Create its network ${quote(OWN_NETWORK)}`);
  if (profile !== null) texts.push(...profileTexts(profile));
  if (addsRole) texts.push(`Make user/${name} operator of project ${quote(project)}`);
  return texts;
}

function keyTexts(keys: ConfigMap): string[] {
  const texts: string[] = [];
  const quotas: string[] = [];
  for (const [key, value] of Object.entries(keys)) {
    if (value === '') texts.push(`Unset ${key}`);
    else if (key.startsWith('limits.')) quotas.push(`${key}=${value}`);
    else texts.push((value === 'block' ? undefined : KEY_TEXTS[key]?.(value)) ?? `Set ${key}=${value}`);
  }
  return quotas.length === 0 ? texts : [...texts, `Set the quotas ${quotas.join(' ')}`];
}

function profileTexts({ before, after }: Edit<ProfileContent>): string[] {
  const devices = Object.entries(after.devices).filter(([name, device]) => !isDeepStrictEqual(device, before.devices[name]));
  const parts = devices.map(([, { type, pool = '', size, network = '' }]) =>
    type === 'nic' ? `a NIC in network ${quote(network)}` : `a root disk ${size ? `of ${size} ` : ''}in pool ${quote(pool)}`,
  );
  const keys = assignments(after.config).filter((one) => !assignments(before.config).includes(one));
  return [`Give its default profile ${[...parts, ...keys].join(', ')}`];
}
