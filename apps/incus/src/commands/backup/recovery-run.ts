import { setTimeout as pause } from 'node:timers/promises';
import type { RecoveredSettings, RecoveryItemPut, RecoveryMember, RecoveryPlan, RecoveryStep } from '@incus/api/storage/backup-recovery.js';
import type { RepositoryBackupRestorePost } from '@incus/api/storage/backup-repository.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { messageOf } from '@incus/base/fault.js';
import { hasStatus } from '@incus/client/api-error.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { watchOperation } from '../../cli/wait.js';
import { localDate } from '../../output/dates.js';
import { quoted } from '../../output/go-text.js';
import { clearProgress, Progress } from '../../output/progress.js';
import { printErrorLine, printLine } from '../../output/stdio.js';
import { REPOSITORY } from './repository-kind.js';
import { ApiError, OperationError } from '@incus/client/api-error.js';

export const RECOVERY_URL = '/1.0/x-backup-recovery';

const labelOf = ({ type, project, pool, name }: RecoveryStep): string =>
  type === 'instance' ? `instance ${project}/${name}` : `${type === 'custom' ? 'volume' : type} ${project}/${pool}/${name}`;
const volumeUrl = ({ pool, name }: Pick<RecoveryStep, 'pool' | 'name'>): string => path`/1.0/storage-pools/${pool}/volumes/custom/${name}`;

/** Carries out a plan through the usual routes, so that every check applies. A failure is printed, and the other steps continue. */
export class RecoveryRun {
  private failures = 0;

  constructor(
    private readonly client: IncusClient,
    private readonly quiet: boolean,
    private readonly options: Pick<RepositoryBackupRestorePost, 'keep_paths'> = {},
  ) {}

  /** @returns The number of failures. */
  async carryOut({ members, steps }: RecoveryPlan): Promise<number> {
    for (const member of members)
      await this.attempt(`settings of ${member.name === '' ? 'the server' : quoted(member.name)}`, () => this.configure(member));
    const restored = new Set<RecoveryStep>();
    for (const type of ['custom', 'bucket', 'instance']) {
      const due = steps.filter((step) => step.type === type);
      const targets = [...new Set(due.map((step) => step.target))];
      // One at a time on each member.
      await Promise.all(
        targets.map(async (target) => {
          for (const step of due.filter((one) => one.target === target))
            if (await this.attempt(labelOf(step), () => this.restore(step, targets.length === 1))) restored.add(step);
        }),
      );
    }
    for (const step of steps) if (step.starts && restored.has(step)) await this.attempt(labelOf(step), () => this.start(step));
    return this.failures;
  }

  private async configure({ id, name, error, config, volumes }: RecoveryMember): Promise<void> {
    if (error !== '') throw new Error(error);
    const client = this.client.useProject('default').useTarget(name);
    for (const volume of volumes)
      await client.get(volumeUrl(volume)).catch(async (cause: unknown) => {
        if (!hasStatus(cause, 404)) throw cause;
        await client.post(path`/1.0/storage-pools/${volume.pool}/volumes`, { name: volume.name, type: 'custom', config: volume.config });
      });
    const present = (await client.get<{ config: ConfigMap }>('/1.0')).value.config;
    // A join sets both addresses to one value. Any other value is the operator's choice for the new server.
    const isChosen = (key: string): boolean =>
      present[key] !== undefined && (key !== 'core.https_address' || present[key] !== present['cluster.https_address']);
    // One by one: a key that does not suit the new server must not hold back the others.
    const refused: string[] = [];
    for (const [key, value] of Object.entries(config).filter(([one]) => !isChosen(one)))
      await client
        .patch('/1.0', { config: { [key]: value } })
        .catch((cause: unknown) => refused.push(`${key}=${value}: ${messageOf(cause)}`));
    if (refused.length > 0) throw new Error(`${refused.join('; ')}. Set a value that suits this server`);
    await this.report(id, 'done');
  }

  private async restore(step: RecoveryStep, showsProgress: boolean): Promise<void> {
    const { backup, settings, target } = step;
    if (step.error !== '') throw new Error(step.error);
    const client = this.client.useProject(step.project);
    if (backup !== null) {
      const body: RepositoryBackupRestorePost = { name: step.name, pool: step.pool, profiles: settings?.profiles ?? null, ...this.options };
      const url = REPOSITORY.url([backup.repository]) + path`/backups/${backup.id}/restore`;
      const progress = Progress.timed(this.quiet || !showsProgress, `Restoring ${labelOf(step)}`);
      await watchOperation(client.useTarget(target), progress, { method: 'POST', url, body });
      this.say(`Restored ${labelOf(step)}${target === '' ? '' : ` on ${target}`} as of ${localDate(backup.created_at)}`);
    }
    if (settings !== null)
      await applySettings(step.type === 'instance' ? client : client.useTarget(target), step, settings).catch(async (cause: unknown) => {
        // A refusal would be the same in every run.
        if (!(cause instanceof OperationError || (cause instanceof ApiError && cause.status === 400))) throw cause;
        await this.report(step.id, 'restored');
        throw new Error(
          `${messageOf(cause)}. It keeps the settings of its backup. Set what you need of these: ${JSON.stringify(settings)}`,
        );
      });
    await this.report(step.id, step.starts ? 'restored' : 'done');
  }

  private async start(step: RecoveryStep): Promise<void> {
    const [client, url] = [this.client.useProject(step.project), path`/1.0/instances/${step.name}`];
    if ((await client.get<{ status: string }>(url)).value.status === 'Stopped') {
      await (await client.operation('PUT', `${url}/state`, { action: 'start', timeout: -1 })).wait();
      this.say(`Started ${labelOf(step)}`);
      await pause(step.start_delay * 1000);
    }
    await this.report(step.id, 'done');
  }

  private async report(id: number, state: 'restored' | 'done'): Promise<void> {
    if (id !== 0) await this.client.put(`${RECOVERY_URL}/items/${id}`, { state } satisfies RecoveryItemPut);
  }

  private say(line: string): void {
    if (!this.quiet) printLine(line);
  }

  private async attempt(label: string, work: () => Promise<void>): Promise<boolean> {
    try {
      await work();
      return true;
    } catch (error) {
      this.failures++;
      clearProgress();
      printErrorLine(`FAILED ${label}: ${messageOf(error)}`);
      return false;
    }
  }
}

/** The volatile keys stay: they describe the restored data. */
async function applySettings(client: IncusClient, step: RecoveryStep, settings: RecoveredSettings): Promise<void> {
  const { type, pool, name } = step;
  const url = { custom: volumeUrl(step), bucket: path`/1.0/storage-pools/${pool}/buckets/${name}`, instance: path`/1.0/instances/${name}` }[
    type
  ];
  const { value } = await client.get<RecoveredSettings>(url);
  const volatile = Object.fromEntries(Object.entries(value.config).filter(([key]) => key.startsWith('volatile.')));
  const body = { ...value, ...settings, config: { ...settings.config, ...volatile } };
  if (type !== 'instance') await client.put(url, body);
  else await (await client.operation('PUT', url, body)).wait();
}
