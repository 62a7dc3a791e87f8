import { IncusClient, path } from '@incus/client/incus-client.js';
import type { Stack, StacksPost } from '@incus/api/server/stack.js';
import type { ApplyOutcome } from '@incus/api/server/apply.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { RepositoryBackup, RepositoryBackupRestorePost } from '@incus/api/storage/backup-repository.js';
import { runOperation } from '../../cli/wait.js';
import { Progress } from '../../output/progress.js';
import { printLine, printWarning } from '../../output/stdio.js';
import { quoted } from '../../output/go-text.js';

/** Creates the stack of a backup. */
export async function restoreStack(
  client: IncusClient,
  body: StacksPost,
  { name, starts, quiet }: { readonly name: string; readonly starts: boolean; readonly quiet: boolean },
): Promise<void> {
  const done = await runOperation(client, Progress.timed(quiet, 'Restoring'), { method: 'POST', url: '/1.0/x-stacks', body });
  for (const note of (done.metadata as ApplyOutcome | null)?.notes ?? []) printWarning(note);
  if (starts)
    await runOperation(client, Progress.timed(quiet, 'Starting'), {
      method: 'POST',
      url: path`/1.0/x-stacks/${name}`,
      body: { action: 'start' },
    });
}

/** Restores each member's set in place. All services stay stopped until the last set is back, so that none meets data of two dates. */
export async function restoreByMember(
  client: IncusClient,
  repositoryUrl: string,
  sets: readonly RepositoryBackup[],
  post: RepositoryBackupRestorePost,
  { name, quiet }: { readonly name: string; readonly quiet: boolean },
): Promise<void> {
  const body = { ...post, by_member: true };
  const urls = sets.map(({ id }) => repositoryUrl + path`/backups/${id}/restore`);
  const plans: string[] = [];
  // Every member can refuse before any has changed something.
  for (const url of urls) {
    const done = await runOperation(client, Progress.timed(true, 'Checking'), { method: 'POST', url, body: { ...body, dry_run: true } });
    plans.push(...((done.metadata?.['plan'] ?? []) as string[]));
  }
  if (post.dry_run) return plans.forEach((line) => printLine(line));
  const services = post.restart ? await runningServices(client, name) : [];
  const power = async (action: string, label: string): Promise<void> => {
    if (services.length > 0)
      await runOperation(client, Progress.timed(quiet, label), {
        method: 'POST',
        url: path`/1.0/x-stacks/${name}`,
        body: { action, services },
      });
  };
  await power('stop', 'Stopping');
  for (const url of urls) {
    const done = await runOperation(client, Progress.timed(quiet, 'Restoring'), { method: 'POST', url, body }).catch((error: unknown) => {
      printWarning(
        'The stack stays stopped, because only some of its services may be restored. Repeat the restore, and run "incus stack start"',
      );
      throw error;
    });
    const kept = done.metadata?.['kept'];
    if (typeof kept === 'string' && !quiet) printLine(kept);
  }
  await power('start', 'Starting');
}

async function runningServices(client: IncusClient, name: string): Promise<string[]> {
  const { services } = (await client.get<Stack>(path`/1.0/x-stacks/${name}`)).value;
  const running = services.filter(({ status }) => ['Running', 'Frozen', 'Restarting'].includes(status));
  for (const { instance } of running)
    if ((await client.get<Instance>(path`/1.0/instances/${instance}`)).value.ephemeral)
      throw new Error(`Instance ${quoted(instance)} is ephemeral, so a stop would delete it. Restore it under a new name`);
  return running.map((service) => service.name);
}
