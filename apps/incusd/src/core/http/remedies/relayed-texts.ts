/**
 * Recognizes a refusal that arrives as text alone: from stock Incus, from a server of an earlier release, or from a program. Our own
 * code names its refusals with `coded` instead, and `tools/source-rules.test.ts` finds a place that does not.
 */
import type { StandardRefusal } from '@incus/base/standard-refusal.js';
import { KINDS } from './subject.js';

/** The first match counts. Quoted names are emptied before. */
const TEXTS: readonly (readonly [text: RegExp, refusal: StandardRefusal])[] = [
  [/Instance is not running|The instance (isn't running|is already stopped)/, 'instance-stopped'],
  [/The (instance|container|virtual-machine) is already running/, 'instance-started'],
  [/Instance is frozen|is already frozen/, 'instance-frozen'],
  [
    /Instance is running|Instance must be stopped|Renaming of running instance|Cannot export a running instance|when VM is running/,
    'instance-running',
  ],
  [/Instance is protected/, 'instance-protected'],
  [/No root device could be found|Can't find a storage pool/, 'no-root-disk'],
  [/Only empty projects|on non-empty projects/, 'not-empty'],
  [/(currently|still|that is) in use|used by running instances/, 'in-use'],
  [/(same fingerprint|The image) already exists/, 'image-exists'],
  [/listen address already exists/, 'address-taken'],
  [/(access key|target network|that integration) already exists|already exists on /, 'already-exists'],
  [/already exists|name exists already|(Name|Snapshot) \S+ already in use/, 'name-taken'],
  [/No matching image|requested image couldn't be found|Image( alias| "")? not found/, 'no-image'],
  [/Target only allowed when clustered/, 'target-without-cluster'],
  [/is not clustered/, 'not-clustered'],
  [/is cluster member specific|not defined on nodes/, 'key-of-members'],
  [/found on more than one cluster member/, 'on-several-members'],
  [/may not be used as (cluster )?member.specific/, 'key-of-cluster'],
  [/Cluster member is evacuated/, 'member-evacuated'],
  [/Missing source path/, 'no-source-path'],
  [/Provided instance type doesn't/, 'unknown-instance-type'],
  [/The (""|'default') [a-z ]+ cannot be (deleted|renamed)/, 'built-in'],
  [/ETag doesn't match/, 'outdated-etag'],
  [/User does not have permissions? for project/, 'project-forbidden'],
  [/Certificate is restricted|does not grant|This needs the role/, 'lacks-rights'],
  [/Instance not found$/, 'no-instance'],
];

/** The longest first: a "cluster group" is no "group". Nor is a "volume group". */
const NOUNS = KINDS.flatMap(({ nouns }) => nouns).sort((one, other) => other.length - one.length);

function missingObject(text: string): StandardRefusal | undefined {
  const words = text
    .toLowerCase()
    .replaceAll('_', ' ')
    .replaceAll(/ (""|[^ /]+\/\S+)/g, '');
  const noun = NOUNS.find((one) => new RegExp(`\\b(?<!volume )${one} (not found|doesn't exist|does not exist)`, 'i').test(words));
  return noun && `missing ${noun}`;
}

/** Messages can quote megabytes of a request. */
const TEXT_LENGTH_MAX = 2000;

export function refusalOfText(message: string): StandardRefusal | undefined {
  // Later lines may be the output of a guest.
  const [line = ''] = message.slice(0, TEXT_LENGTH_MAX).split('\n');
  const text = line.replaceAll(/"(?:[^"\\]|\\.)*"/g, '""');
  return TEXTS.find(([pattern]) => pattern.test(text))?.[1] ?? missingObject(text);
}
