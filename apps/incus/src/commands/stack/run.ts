import { messageOf } from '@incus/base/fault.js';
import type { ApplyObject } from '@incus/api/server/apply.js';
import { type Stack, STACK_COMMANDS_EXTENSION } from '@incus/api/server/stack.js';
import type { StackSource } from '@incus/api/server/stack-source.js';
import { ApplySteps } from '@incus/client/apply-steps.js';
import { appendQuery } from '@incus/client/calls.js';
import type { Described } from '@incus/client/compose/described.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag, textFlag } from '../../cli/flags.js';
import { ifFound } from '../../cli/if-found.js';
import { runOperation } from '../../cli/wait.js';
import { Progress } from '../../output/progress.js';
import { printWarning } from '../../output/stdio.js';
import { applyInput } from '../apply/apply-input.js';
import { BUILD_FLAGS, withBuiltImages } from '../apply/build/service-builds.js';
import { runOnSet } from '../apply/run.js';
import { EXEC_FLAGS, execInService } from './exec.js';
import { STACK_USAGE } from './named-stack.js';
import { commandOf, oneOffOf } from './one-off.js';
import { describedService, serviceName, withDependencies, withResources } from './selection.js';
import { FILE_FLAGS, FILES_HELP, type StackFiles, stackFiles } from './stack-files.js';

export const run = command({
  name: 'run',
  usage: `${STACK_USAGE} <service> [flags] [--] [<command line>]`,
  short: 'Run a command in a temporary container of a service',
  long: `Run a command in a temporary container of a service

The container has the image, entry point, variables, volumes and networks of the service. It is deleted when the command ends.
${FILES_HELP}`,
  example: `incus stack run --rm shop web ./manage.py migrate
    Start what web depends on, and run the migration`,
  arity: [2, -1],
  commandLineAt: 2,
  flags: {
    ...EXEC_FLAGS,
    ...FILE_FLAGS,
    ...BUILD_FLAGS,
    rm: boolFlag('Has no effect: the container is always deleted'),
    entrypoint: textFlag('Replaces the entry point of the service'),
    'no-deps': boolFlag('Do not start the services that it depends on'),
    'service-ports': boolFlag('Publish the ports of the service', 'P'),
    yes: boolFlag('Use the files of others without asking', 'y'),
  },
  async run({ cli, args: [argument = '', name = '', ...words], flags, given }) {
    const files = await stackFiles(cli, argument, { ...flags, services: [name] });
    const { client, input } = files;
    await client.requireExtension(STACK_COMMANDS_EXTENSION);
    const named = describedService(input.described, name);
    const line = commandOf(named, words, given.has('entrypoint') ? flags.entrypoint : undefined);
    const needed = withResources(input.described, flags['no-deps'] ? [named] : withDependencies(input.described, [named]));
    const built = await withBuiltImages(client, { ...input, described: needed }, { ...flags, quiet: true });
    const service = describedService(built, name).object;
    const others = built.filter(({ object }) => object !== service);
    await provide(files, others);
    if (!flags['no-deps']) await awaitDependencies(client, service);
    const body = await oneOffOf(client, service, flags['service-ports']);
    const url = path`/1.0/instances/${body.name}`;
    try {
      // In one request: only a container that has started deletes itself.
      await send(client, 'POST', '/1.0/instances', { ...body, start: true });
      cli.exitCode = await execInService(client, body.name, line, flags);
    } finally {
      await remove(client, url).catch((error: unknown) => printWarning(`Instance ${body.name} was not deleted: ${messageOf(error)}`));
    }
  },
});

const send = (client: IncusClient, method: string, url: string, body?: object): Promise<unknown> =>
  runOperation(client, new Progress(true), { method, url, body });

function isPresent({ services, volumes, networks }: Stack, { kind, name, pool }: ApplyObject): boolean {
  if (kind === 'instance') return services.some(({ instance }) => instance === name);
  return kind === 'volume' ? volumes.includes(`${pool}/${name}`) : networks.includes(name);
}

/** Starts what is stopped, and creates what is missing. It updates nothing, and leaves the standard output to the command. */
async function provide({ client, input, stack, choices }: StackFiles, needed: readonly Described[]): Promise<void> {
  const silent = { quiet: true, exitCode: 0 };
  const missing = needed.filter(
    ({ object, fill, update }) => stack === undefined || (fill ?? update) !== undefined || !isPresent(stack, object),
  );
  const names = needed.filter(({ object }) => object.kind === 'instance').map(serviceName);
  const stopped = (stack?.services ?? []).filter(({ name, status }) => names.includes(name) && ['Stopped', 'Failed'].includes(status));
  if (stack !== undefined && stopped.length > 0) {
    const body = { action: 'start', id: stack.id, services: stopped.map(({ name }) => name) };
    await runOnSet(silent, client, { method: 'POST', url: path`/1.0/x-stacks/${stack.name}`, body });
  }
  if (missing.length === 0) return;
  // The plan lacks the container, and would choose the member of a volume without it.
  const location = (await client.isClustered()) ? (stack?.services[0]?.location ?? '') : '';
  const described = missing.map((one) => (one.object.kind === 'volume' ? { ...one, object: { ...one.object, location } } : one));
  const source = stack === undefined ? input.source : await presentSource(client, stack);
  await applyInput(
    silent,
    client,
    { set: input.set, described, ...(source && { source }) },
    { ...choices, baseRevision: stack?.revisions?.[0]?.revision, 'dry-run': false, prune: false, yes: false },
  );
}

/** The stored files stay as they are: those of this command were not applied to the services. */
async function presentSource(client: IncusClient, { name, revisions: [newest] = [] }: Stack): Promise<StackSource | undefined> {
  if (newest?.has_source !== true) return undefined;
  return (await client.get<StackSource>(path`/1.0/x-stacks/${name}/revisions/${String(newest.revision)}`)).value;
}

async function awaitDependencies(client: IncusClient, { waits_for: conditions }: ApplyObject): Promise<void> {
  const steps = new ApplySteps(client);
  for (const [name, condition] of Object.entries(conditions)) {
    const url = appendQuery(path`/1.0/instances/${name}/state`, { project: client.project || 'default' });
    if (condition === 'healthy') await steps.take({ type: 'wait', url, seconds: 0 });
    if (condition === 'completed') await steps.take({ type: 'complete', url });
  }
}

/** It is ephemeral, so a stop deletes it. */
async function remove(client: IncusClient, url: string): Promise<void> {
  const status = (await ifFound(client.get<{ readonly status: string }>(url)))?.value.status;
  if (status === 'Stopped') await ifFound(send(client, 'DELETE', url));
  else if (status !== undefined) await send(client, 'PUT', `${url}/state`, { action: 'stop', force: true });
}
