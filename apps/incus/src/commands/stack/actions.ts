import { STACK_COMMANDS_EXTENSION, type StackPost } from '@incus/api/server/stack.js';
import type { Cli } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { boolFlag, textFlag } from '../../cli/flags.js';
import { localDate } from '../../output/dates.js';
import { printLine } from '../../output/stdio.js';
import { confirm, runOnSet } from '../apply/run.js';
import { UPDATE_FLAGS } from '../apply/update-flags.js';
import { namedService, namedStack, SERVICES_USAGE, STACK_USAGE } from './named-stack.js';
import { rewindFields, rewindPolicy } from '../transfer/rewind-policy.js';

const COMMON = { usage: STACK_USAGE, arity: [1, 1] } as const;
const FOR_SERVICES = { usage: SERVICES_USAGE, arity: [1, -1] } as const;

async function act(
  cli: Cli,
  argument: string | undefined,
  action: StackPost['action'],
  fields: Omit<StackPost, 'action'> = {},
): Promise<number> {
  const { client, url } = await namedStack(cli, argument);
  return runOnSet(cli, client, { method: 'POST', url, body: { action, ...fields } });
}

async function actOnServices(
  cli: Cli,
  [argument, ...services]: readonly string[],
  action: StackPost['action'],
  fields: Pick<StackPost, 'no_rollback' | 'wait_timeout'> = {},
): Promise<number> {
  const { client, url, read } = await namedStack(cli, argument);
  await client.requireExtension(STACK_COMMANDS_EXTENSION);
  const all = services.length === 0 ? [] : (await read()).services;
  for (const name of services) namedService(all, name);
  return runOnSet(cli, client, { method: 'POST', url, body: { action, services, ...fields } });
}

export const start = command({
  ...FOR_SERVICES,
  name: 'start',
  short: 'Start the services of a stack, each after those that it depends on',
  run: async ({ cli, args }) => void (await actOnServices(cli, args, 'start')),
});

export const stop = command({
  ...FOR_SERVICES,
  name: 'stop',
  short: 'Stop the services of a stack, each before those that it depends on',
  run: async ({ cli, args }) => void (await actOnServices(cli, args, 'stop')),
});

export const restart = command({
  ...FOR_SERVICES,
  name: 'restart',
  short: 'Stop and start the services of a stack',
  run: async ({ cli, args }) => void (await actOnServices(cli, args, 'restart')),
});

export const pull = command({
  ...FOR_SERVICES,
  name: 'pull',
  short: 'Download the newest images of the services of a stack, for the next "incus stack up"',
  run: async ({ cli, args }) => void (await actOnServices(cli, args, 'pull')),
});

export const update = command({
  ...FOR_SERVICES,
  name: 'update',
  short: 'Update the services of a stack to the newest images of their tags',
  long: `Update the services of a stack to the newest images of their tags

If a service then fails, all services and volumes go back to their state before the update.`,
  flags: { 'no-rollback': UPDATE_FLAGS['no-rollback'], 'wait-timeout': UPDATE_FLAGS['wait-timeout'] },
  async run({ cli, args, flags }) {
    const fields = { no_rollback: flags['no-rollback'], wait_timeout: flags['wait-timeout'] };
    if ((await actOnServices(cli, args, 'update', fields)) === 0 && !cli.quiet) printLine('All images are the newest');
  },
});

export const rollback = command({
  ...COMMON,
  name: 'rollback',
  short: 'Bring services and volumes back to the rollback point of the last update',
  long: `Bring services and volumes back to the rollback point of the last update

What the volumes have now is kept as a snapshot. Services that the update has added are deleted.`,
  flags: { yes: boolFlag('Roll back without asking', 'y'), 'rewind-policy': rewindPolicy },
  async run({ cli, args, flags }) {
    const { client, read } = await namedStack(cli, args[0]);
    const policy = await rewindFields(client, flags, { rewind_policy: true });
    const { id, checkpoint } = await read();
    if (checkpoint !== null && !flags.yes) {
      const added = checkpoint.added.length === 0 ? '' : `, without ${checkpoint.added.join(', ')}`;
      confirm('This takes', 'Take', `the stack and its data back to ${localDate(checkpoint.created_at)}${added}`);
    }
    await act(cli, args[0], 'rollback', { id, snapshot: checkpoint?.snapshot, ...policy });
  },
});

export const move = command({
  ...COMMON,
  name: 'move',
  short: 'Move a stack, with its volumes and published ports, to a different cluster member',
  flags: { target: textFlag('Cluster member name') },
  async run({ cli, args, flags }) {
    if (flags.target === '') throw new Error('Name the cluster member with --target');
    await act(cli, args[0], 'move', { member: flags.target });
  },
});

export const down = command({
  ...COMMON,
  name: 'down',
  short: 'Delete the services and networks of a stack',
  long: `Delete the services and networks of a stack

Its volumes and stored files stay, and the next apply or "incus stack up" uses them again.`,
  flags: { volumes: boolFlag('Delete its volumes and stored files too'), yes: boolFlag('Delete the volumes without asking', 'y') },
  async run({ cli, args, flags }) {
    const { client, url, read } = await namedStack(cli, args[0]);
    const seen = flags.volumes && !flags.yes ? await read() : undefined;
    const volumes = seen?.volumes ?? [];
    if (volumes.length > 0) confirm('This deletes', 'Delete', `the data of ${volumes.join(', ')}`);
    await runOnSet(cli, client, {
      method: 'DELETE',
      url,
      options: { query: { volumes: flags.volumes ? 'true' : undefined, 'stack-id': seen?.id } },
    });
  },
});
