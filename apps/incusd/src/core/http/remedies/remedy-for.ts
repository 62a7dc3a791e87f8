import { unescape as decoded } from 'node:querystring';
import { Fault } from '@incus/base/fault.js';
import { type Remedy, type RemedyAction, remedyOf } from '@incus/base/remedy.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { standardRefusalOf } from '@incus/base/standard-refusal.js';
import type { EndFacts } from '@incus/api/instances/instance-end.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { type Marked, markedObjects } from '@incus/db/repositories/stacks/stack-objects.repository.js';
import { findDeletion } from '@incus/db/repositories/instances/instance-ends.repository.js';
import { projectsWithInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type Caller, DEFAULT_PROJECT, isTrusted, link } from '../../access/caller.js';
import { sees } from '../../access/rights.js';
import { refusalOfText } from './relayed-texts.js';
import { standardRemedy } from './standard-remedies.js';
import { INSTANCE, Subject } from './subject.js';

/** The request or operation that has failed. */
export interface Attempt {
  readonly url?: string | undefined;
  /** Default: that of the URL. */
  readonly project?: string;
  readonly caller?: Caller | undefined;
  /** To look for a missing instance in other projects. */
  readonly store?: Store | undefined;
}

const OTHER_PROJECTS_MAX = 3;

/** What a client gets beside the text of an error. */
export function remedyFor(error: unknown, attempt: Attempt): Remedy {
  const own = remedyOf(error);
  const { caller } = attempt;
  if (!(error instanceof Fault)) return shownTo(caller, own);
  if (caller !== undefined && !isTrusted(caller)) return { x_code: error.kind };
  const subject = subjectOf(attempt);
  const refusal = own.x_actions === undefined ? (standardRefusalOf(error) ?? refusalOfText(error.message)) : undefined;
  const usual = refusal && standardRemedy(refusal, subject);
  const { x_actions = [], ...remedy } = { x_code: error.kind, ...usual, ...own };
  const elsewhere =
    refusal === 'no-instance' ? [...ofDeleted(subject, attempt), ...ofStack(subject, attempt), ...inOtherProjects(subject, attempt)] : [];
  return shownTo(caller, { ...remedy, x_actions: [...elsewhere, ...x_actions] });
}

function shownTo(caller: Caller | undefined, { x_actions = [], ...remedy }: Remedy): Remedy {
  const actions = x_actions.filter((action) => caller === undefined || (isTrusted(caller) && isShown(action, caller)));
  return actions.length === 0 ? remedy : { ...remedy, x_actions: actions };
}

function subjectOf({ url = '', project }: Attempt): Subject {
  const [path = '', query] = url.split('?');
  const segments = path.startsWith('/1.0/') ? path.split('/').slice(2) : [];
  const parameters = new URLSearchParams(query);
  return new Subject(
    segments.map((segment) => decoded(segment)),
    project || parameters.get('project') || DEFAULT_PROJECT,
    parameters.get('target') ?? '',
  );
}

/** An action about a project can tell its usage, which the right to one of its objects does not include. */
function isShown({ entity_url = '' }: RemedyAction, caller: Caller): boolean {
  const name = decoded(/^\/1\.0\/projects\/([^/?]+)/.exec(entity_url)?.[1] ?? '');
  return name === '' || ifAvailable(() => sees(caller, 'project', name, name)) === true;
}

function inOtherProjects(subject: Subject, { caller, store }: Attempt): RemedyAction[] {
  const name = subject.nameOf(INSTANCE);
  if (name === undefined || caller === undefined || store === undefined) return [];
  const isSeen = (project: string): boolean => project !== subject.project && sees(caller, 'instance', project, name);
  const projects = ifAvailable(() => store.readNow((view) => projectsWithInstance(view, name)).filter(isSeen)) ?? [];
  return projects.slice(0, OTHER_PROJECTS_MAX).map((project) => ({
    label: `Use the instance in project ${project}`,
    flag: shellCommand('--project', project),
    entity_url: link(project, 'instances', name),
  }));
}

function ofDeleted(subject: Subject, { caller, store }: Attempt): RemedyAction[] {
  const name = subject.nameOf(INSTANCE);
  if (name === undefined || caller === undefined || store === undefined) return [];
  const find = (): EndFacts | undefined =>
    sees(caller, 'instance', subject.project, name)
      ? store.readNow((view) => findDeletion(view, subject.project, name))?.ends[0]
      : undefined;
  const deletion = ifAvailable(find);
  if (deletion === undefined) return [];
  const cause = deletion.reason === 'requested' ? `by ${deletion.by ?? 'the server'}` : `(${deletion.reason})`;
  return [{ label: `${name} was deleted ${cause}. See when and why`, command: subject.command('info', name, '--show-stops') }];
}

/** Users take a stack for one thing, and give its name to the commands for instances. */
function ofStack(subject: Subject, { caller, store }: Attempt): RemedyAction[] {
  const name = subject.nameOf(INSTANCE);
  if (name === undefined || caller === undefined || store === undefined) return [];
  const prefix = `${subject.project}/${STACK_SET_PREFIX}${name} `;
  const isSeen = (one: Marked): boolean => one.project === subject.project && sees(caller, 'instance', one.project, one.name);
  const services = ifAvailable(() => store.readNow((view) => markedObjects(view, 'instance', prefix)).filter(isSeen)) ?? [];
  if (services.length === 0) return [];
  const verb = subject.isBelow(['instances', '*', 'x-output']) ? 'logs' : 'show';
  const command = subject.command('stack', verb, name);
  const names = services.map((one) => one.name).sort();
  return [
    { label: `${name} is a stack, with the instances ${names.join(', ')}`, command, entity_url: subject.url('x-stacks', name) },
    { label: 'List the commands for a whole stack', command: 'incus stack --help' },
  ];
}

/** The client must get the original error also while the database or an authorizer is unavailable. */
function ifAvailable<T>(ask: () => T): T | undefined {
  try {
    return ask();
  } catch (error) {
    if (error instanceof Fault) return undefined;
    throw error;
  }
}
