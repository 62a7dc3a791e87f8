/** The `detail` of a Fault about a limit or restriction of a project: first what its tenant can do, then what an administrator can. */
import { because, type RefusalDetail } from '@incus/base/refusal.js';
import type { RemedyAction } from '@incus/base/remedy.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { pathEscape } from '../values/go-url.js';

const urlOf = (project: string): string => `/1.0/projects/${pathEscape(project)}`;

const setting = (project: string, label: string, assignment: string): RemedyAction => ({
  label: `As an administrator, ${label}`,
  command: shellCommand('incus', 'project', 'set', project, assignment),
  entity_url: urlOf(project),
});

export interface Quota {
  readonly key: string;
  /** Without the request. */
  readonly used: string | number;
  readonly limit: string | number;
  /** The least limit that allows the request, if it is known. */
  readonly needed?: string | number;
}

/** @param field The value of the request that could be smaller. */
export const overQuota = (project: string, { key, used, limit, needed = 'LIMIT' }: Quota, field = ''): RefusalDetail =>
  because(
    'quota-exceeded',
    field,
    {
      label: `${field === '' ? 'Free some' : 'Ask for less, or free some'} of ${key} (${used} of ${limit} in use)`,
      command: shellCommand('incus', 'project', 'info', project),
      entity_url: urlOf(project),
    },
    setting(project, `raise ${key}`, `${key}=${needed}`),
  );

/** Restrictions whose value is a list. Setting one would drop its other entries. */
const LISTS = /\.(access|domains|groups|paths|reach|repositories|servers|subnets|uplinks|zones|integrations|uid|gid)$/;

/** Lifting any other restriction lets the project reach into the host or its networks. */
const HARMLESS = /^restricted\.(backups|snapshots|cluster\.target)$/;

function lifting(project: string, key: string): RemedyAction {
  const risk = HARMLESS.test(key) ? '' : ', which weakens the isolation of the project';
  if (!LISTS.test(key)) return setting(project, `allow it with ${key}${risk}`, key.includes('=') ? key : `${key}=allow`);
  return {
    label: `As an administrator, add it to ${key}`,
    command: shellCommand('incus', 'project', 'edit', project),
    entity_url: urlOf(project),
  };
}

/** @param keys The restrictions that can allow it, each with its value unless that is `allow`. @param field What the tenant can change instead. */
export const restrictedBy = (project: string, keys: readonly string[], field = ''): RefusalDetail =>
  because(
    'restricted',
    field,
    ...(field === '' ? [] : [{ label: `Change or leave out ${field.replace(/^config\./, '').replace(/^devices\./, 'the device ')}` }]),
    ...keys.map((key) => lifting(project, key)),
  );
