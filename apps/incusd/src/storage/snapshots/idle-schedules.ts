/** A backup schedule is accepted without a repository that works, as in earlier releases. Its caller is warned. */
import { shellCommand } from '@incus/base/shell-command.js';
import { repositoryRefusal } from '@incus/api/projects/project-restrictions.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  type BackupRepositoryRecord,
  isGiven,
  listBackupRepositories,
} from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import { type Caller, DEFAULT_PROJECT } from '../../core/access/caller.js';
import { isTimed } from './snapshot-schedule.js';

const SCHEDULE = 'backups.schedule';
const REPOSITORY = 'backups.repository';

const SET_COMMANDS = {
  instance: ['config', 'set'],
  profile: ['profile', 'set'],
  stack: ['stack', 'set'],
  volume: ['storage', 'volume', 'set'],
  bucket: ['storage', 'bucket', 'set'],
} as const;

export interface Scheduled {
  readonly kind: keyof typeof SET_COMMANDS;
  readonly project: string;
  readonly name: string;
  readonly pool?: string;
  /** With the keys of its profiles and its stack. */
  readonly config: ConfigMap;
}

type NewInstance = Pick<InstanceRecord, 'project' | 'name' | 'expandedConfig'>;

/** Why the schedule in `key` cannot be followed. Empty if it can. */
export function scheduleProblem(
  view: View,
  { project, config }: Pick<Scheduled, 'project' | 'config'>,
  key: string,
  repositories: readonly BackupRepositoryRecord[],
): string {
  const wanted = config[REPOSITORY] ?? '';
  if (wanted === '') return `${key} is set, but ${REPOSITORY} is not`;
  if (!isGiven(view, project, wanted)) return repositoryRefusal(wanted);
  return repositories.some(({ name }) => name === wanted) ? '' : `Backup repository ${quote(wanted)} not found`;
}

/** @param before Its former keys. A change of other keys does not repeat the warning. */
export function idleScheduleWarning(view: View, scheduled: Scheduled, before: ConfigMap = {}): string | undefined {
  const { kind, name, config } = scheduled;
  if ([SCHEDULE, REPOSITORY].every((key) => config[key] === before[key]) || !isTimed(config[SCHEDULE] ?? '')) return undefined;
  const repositories = listBackupRepositories(view);
  const start = `The backup schedule of ${kind} ${quote(name)}`;
  const problem = scheduleProblem(view, scheduled, SCHEDULE, repositories);
  if (problem !== '')
    return `${start} cannot run${kind === 'profile' ? ' by itself' : ''}: ${problem}. ${remedyOf(view, scheduled, repositories)}`;
  const damaged = repositories.find((one) => one.name === config[REPOSITORY] && one.damage !== undefined);
  if (damaged === undefined) return undefined;
  return `${start} uses a damaged repository. As an administrator, run: ${shellCommand('incus', 'backup', 'repository', 'show', damaged.name)}`;
}

export function warnOfIdleSchedule(view: View, caller: Pick<Caller, 'warn'> | undefined, scheduled: Scheduled, before?: ConfigMap): void {
  const warning = idleScheduleWarning(view, scheduled, before);
  if (warning !== undefined) caller?.warn?.(warning);
}

/** The stack of a new service may have its repository. The plan of the stack knows that, and has the warning. */
export function warnOfFirstSchedule(view: View, caller: Caller, { project, name, expandedConfig: config }: NewInstance): void {
  if (config[APPLY_KEYS.set] === undefined) warnOfIdleSchedule(view, caller, { kind: 'instance', project, name, config });
}

function remedyOf(view: View, { kind, project, name, pool }: Scheduled, repositories: readonly BackupRepositoryRecord[]): string {
  const usable = repositories.filter((one) => isGiven(view, project, one.name));
  const chosen = (usable.length === 1 ? usable[0]?.name : undefined) ?? 'REPOSITORY';
  const scope = project === DEFAULT_PROJECT ? [] : ['--project', project];
  const set = shellCommand('incus', ...SET_COMMANDS[kind], ...(pool ? [pool] : []), name, `${REPOSITORY}=${chosen}`, ...scope);
  if (usable.length > 0) return `Run: ${set}`;
  const first = isGiven(view, project, chosen)
    ? 'incus backup repository create REPOSITORY DIRECTORY'
    : shellCommand('incus', 'project', 'set', project, 'restricted.backups.repositories=REPOSITORY');
  return `An administrator runs "${first}". Then run: ${set}`;
}
