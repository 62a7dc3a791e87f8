/** The remedies of the refusals that many places throw, for the request that has failed. */
import { because, type ErrorCause } from '@incus/base/refusal.js';
import type { Remedy, RemedyAction } from '@incus/base/remedy.js';
import type { Noun, StandardRefusal } from '@incus/base/standard-refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { IMAGE, INSTANCE, KINDS, MEMBER, POOL, PROJECT, type Subject } from './subject.js';

type Advice = (subject: Subject) => RemedyAction[];

const say =
  (label: string): Advice =>
  () => [{ label }];

const power =
  (label: string, verb: string, action = verb): Advice =>
  (subject) => {
    const name = subject.nameOf(INSTANCE);
    if (name === undefined) return [{ label, command: subject.command(verb, 'INSTANCE') }];
    const request = { method: 'PUT', url: subject.url('instances', name, 'state'), body: { action, timeout: -1 } } as const;
    return [{ label, command: subject.command(verb, name), request }];
  };

const unprotect: Advice = (subject) => {
  const name = subject.nameOf(INSTANCE);
  const command = subject.command('config', 'set', name ?? 'INSTANCE', 'security.protection.delete=false');
  return [{ label: 'Turn off the protection', command, ...(name !== undefined && { entity_url: subject.url('instances', name) }) }];
};

const showUsers: Advice = (subject) => {
  const { kind } = subject;
  const name = kind && subject.nameOf(kind);
  return kind === undefined || kind === INSTANCE || name === undefined ? [] : [subject.action('See what uses it', kind, 'show', name)];
};

const emptyPool: Advice = (subject) => {
  const pool = subject.kind === POOL ? subject.nameOf(POOL) : undefined;
  if (pool === undefined) return [];
  return [{ label: 'Move everything to a different pool', command: shellCommand('incus', 'storage', 'empty', pool, 'POOL') }];
};

const otherName: Advice = (subject) => [{ label: 'Choose a different name' }, ...(subject.kind ? [subject.list(subject.kind)] : [])];

const addRootDisk: Advice = (subject) => [
  { label: 'Choose a storage pool', flag: '--storage POOL' },
  {
    label: 'Give the default profile a root disk',
    command: subject.command('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=POOL'),
    entity_url: subject.url('profiles', 'default'),
  },
  subject.list(POOL),
  { label: 'As an administrator, set up a new server', command: 'incus admin init --minimal' },
];

const findImage: Advice = (subject) => [
  subject.list(IMAGE),
  { label: 'Search the public images', command: 'incus image list images: NAME' },
];

const onEachMember: Advice = (subject) => [{ label: 'Do it for each member', flag: '--target MEMBER' }, subject.list(MEMBER)];

const showRights: Advice = () => [{ label: 'See your rights, and ask an administrator for more', command: 'incus auth whoami' }];

type Missing = `missing ${Noun}`;

const REMEDIES: Readonly<Record<Exclude<StandardRefusal, Missing>, readonly [cause: ErrorCause, field: string, advice: Advice]>> = {
  'instance-stopped': ['instance-stopped', '', power('Start the instance', 'start')],
  'instance-started': ['instance-running', '', power('Restart the instance', 'restart')],
  'instance-frozen': ['instance-frozen', '', power('Resume the instance', 'resume', 'unfreeze')],
  'instance-running': ['instance-running', '', power('Stop the instance', 'stop')],
  'instance-protected': ['protected', '', unprotect],
  'no-root-disk': ['no-root-disk', 'devices.root.pool', addRootDisk],
  'not-empty': ['not-empty', '', showUsers],
  'in-use': ['in-use', '', (subject) => [...showUsers(subject), ...emptyPool(subject)]],
  'image-exists': ['already-exists', '', (subject) => [subject.list(IMAGE)]],
  'address-taken': ['already-exists', 'listen_address', say('Choose a different address, or edit the existing one')],
  'already-exists': ['already-exists', '', () => []],
  'name-taken': ['already-exists', 'name', otherName],
  'no-image': ['not-found', '', findImage],
  'target-without-cluster': ['not-clustered', 'target', say('Leave out the target, because this server is standalone')],
  'not-clustered': ['not-clustered', '', () => [{ label: 'Create a cluster', command: 'incus cluster enable NAME' }]],
  'key-of-members': ['target-required', 'target', onEachMember],
  'on-several-members': ['target-required', 'target', () => [{ label: 'Choose the member', flag: '--target MEMBER' }]],
  'key-of-cluster': ['target-not-allowed', 'target', say('Set this key without a target')],
  'member-evacuated': ['member-evacuated', '', () => [{ label: 'Restore the member', command: 'incus cluster restore MEMBER' }]],
  'no-source-path': ['invalid-device', '', say('Mount or create the path on the server, or correct "source"')],
  'unknown-instance-type': ['invalid-value', 'instance_type', say('Write a size such as c2-m4, for 2 CPUs and 4 GiB')],
  'built-in': ['protected', '', say('It always exists. Edit it, or create a different one')],
  'outdated-etag': ['precondition', '', say('The object has changed since it was read. Read it again, and repeat the edit')],
  'project-forbidden': ['forbidden', 'project', (subject) => [subject.list(PROJECT), ...showRights(subject)]],
  'lacks-rights': ['forbidden', '', showRights],
  'no-instance': ['not-found', '', (subject) => [subject.list(INSTANCE)]],
};

const isMissing = (refusal: StandardRefusal): refusal is Missing => refusal.startsWith('missing ');

function listOfMissing(refusal: Missing, subject: Subject): Remedy | undefined {
  const isMeant = (noun: string | undefined): boolean => refusal === `missing ${noun}`;
  const kinds = KINDS.filter(({ nouns }) => nouns.some(isMeant));
  const kind = kinds.find(({ path }) => subject.isBelow(path)) ?? kinds.find(({ nouns }) => isMeant(nouns[0]));
  return kind && because('not-found', '', subject.list(kind)).remedy;
}

export function standardRemedy(refusal: StandardRefusal, subject: Subject): Remedy | undefined {
  if (isMissing(refusal)) return listOfMissing(refusal, subject);
  // A member of a later release has named it.
  if (!Object.hasOwn(REMEDIES, refusal)) return undefined;
  const [cause, field, advice] = REMEDIES[refusal];
  return because(cause, field, ...advice(subject)).remedy;
}
