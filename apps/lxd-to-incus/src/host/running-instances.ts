import type { Instance } from '@incus/api/instances/instance.js';
import type { Warning } from '@incus/api/server/warning.js';
import { autostartSetting } from '@incus/api/instances/autostart.js';
import { atOnce } from '@incus/base/at-once.js';
import { Fault, messageOf } from '@incus/base/fault.js';
import { path } from '@incus/client/calls.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { until } from './daemon-place.js';
import type { RunningInstance } from '@incus/db/takeover/running-instances.js';

type Named = Pick<Instance, 'project' | 'name'>;

const keyOf = ({ project, name }: Named): string => `${project}/${name}`;

/** Deadline for all instances to start. */
const START_MS = 1_800_000;
/** Listing many instances takes time from the daemon that starts them. */
const LOOK_MS = 500;

/**
 * Waits until they run here, too. The daemon starts those that start with the host; we start the others.
 * @throws Fault `internal`: one of them does not start
 */
export async function awaitInstances(client: IncusClient, ran: readonly RunningInstance[], interrupted: AbortSignal): Promise<void> {
  const waiting = new Map(ran.map((instance) => [keyOf(instance), instance]));
  const asked = new Set<string>();
  const settled = async (): Promise<boolean> => {
    interrupted.throwIfAborted();
    const { envelope } = await client.raw<Instance[]>('GET', '/1.0/instances?recursion=1&all-projects=true');
    for (const instance of envelope.metadata) if (instance.status === 'Running') waiting.delete(keyOf(instance));
    const byHand = envelope.metadata.filter(
      (instance) => waiting.has(keyOf(instance)) && !asked.has(keyOf(instance)) && startsByHand(instance),
    );
    for (const instance of byHand) asked.add(keyOf(instance));
    await atOnce(byHand, AT_ONCE, (instance) => start(client, instance));
    if (waiting.size > 0) await refuseFailures(client, [...waiting.values()]);
    return waiting.size === 0;
  };
  await until(settled, START_MS, () => `These instances did not start: ${[...waiting.keys()].join(', ')}`, LOOK_MS);
  for (const instance of ran) await setEphemeral(client, instance, true);
}

export async function setEphemeral(client: IncusClient, { project, name, ephemeral }: RunningInstance, isOn: boolean): Promise<void> {
  if (ephemeral === 1) await client.raw('PATCH', path`/1.0/instances/${name}?project=${project}`, { body: { ephemeral: isOn } });
}

/** Project by project: early versions of LXD 4.0 cannot list all at once. */
async function instancesOf(client: IncusClient, projects: ReadonlySet<string>): Promise<Instance[]> {
  const lists = [...projects].map(async (project) => {
    const { envelope } = await client.raw<Instance[]>('GET', path`/1.0/instances?recursion=1&project=${project}`);
    return envelope.metadata.map((instance) => ({ ...instance, project }));
  });
  return (await Promise.all(lists)).flat();
}

/** Warnings that do not keep instances from starting, but leave them without a network or pool. */
const NEEDED: ReadonlySet<string> = new Set(['Network unavailable', 'Storage pool unavailable']);

/** @throws Fault `internal`: a network or a pool of the source does not work here */
export async function requireNetworksAndPools(client: IncusClient): Promise<void> {
  const broken = (await openWarnings(client)).filter(({ type }) => NEEDED.has(type));
  if (broken.length === 0) return;
  throw new Fault('internal', broken.map(({ type, entity_url: url, last_message: message }) => `${type}: ${url}: ${message}`).join('; '));
}

/** The conversion has deleted the source's warnings of these types. */
async function openWarnings(client: IncusClient): Promise<Warning[]> {
  const { envelope } = await client.raw<Warning[]>('GET', '/1.0/warnings?recursion=1');
  return envelope.metadata.filter(({ status }) => status !== 'resolved');
}

function startsByHand({ expanded_config: config = {} }: Instance): boolean {
  return autostartSetting(config) === false;
}

const start = (client: IncusClient, instance: Named): Promise<void> => setState(client, instance, { action: 'start', timeout: -1 });

async function setState(client: IncusClient, { project, name }: Named, state: object): Promise<void> {
  const operation = await client.useProject(project).operation('PUT', path`/1.0/instances/${name}/state`, state);
  await operation.wait();
}

/** Instances mostly wait for their own programs. A higher limit gains nothing. */
const AT_ONCE = 16;

/** The default of `boot.host_shutdown_timeout`, in seconds. */
const STOP_SECONDS = 30;

/**
 * Stops instances in the source's order, highest priority first, and kills those that time out. The source itself stops only one instance
 * per CPU at a time, which takes minutes for many instances.
 */
export async function stopInstances(client: IncusClient, running: readonly RunningInstance[]): Promise<void> {
  for (const instance of running) await setEphemeral(client, instance, false);
  const all = await instancesOf(client, new Set(running.map(({ project }) => project)));
  const wanted = new Set(running.map(keyOf));
  // The order in which our daemon starts them, so that none is down for the whole time.
  const instances = all
    .filter((instance) => wanted.has(keyOf(instance)) && instance.status !== 'Stopped')
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const priorityOf = ({ expanded_config: config = {} }: Instance): number => Number(config['boot.stop.priority'] ?? 0);
  const priorities = [...new Set(instances.map(priorityOf))].sort((a, b) => b - a);
  const stop = async (instance: Instance): Promise<void> => {
    const config = instance.expanded_config ?? {};
    const timeout = Number(config['boot.host_shutdown_timeout'] ?? STOP_SECONDS);
    const kill = (): Promise<void> =>
      setState(client, instance, { action: 'stop', force: true, timeout: -1 }).catch(async (error: unknown) => {
        // It may have stopped by itself at the last moment.
        if ((await statusOf(client, instance)) !== 'Stopped') throw error;
      });
    if (config['boot.host_shutdown_action'] === 'force-stop') await kill();
    else await setState(client, instance, { action: 'stop', timeout }).catch(kill);
  };
  for (const priority of priorities) {
    const batch = instances.filter((instance) => priorityOf(instance) === priority);
    await atOnce(batch, AT_ONCE, stop);
  }
}

/** On the source, which starts most of them by itself. @returns A line for each one that does not start. */
export async function startAgain(client: IncusClient, ran: readonly RunningInstance[]): Promise<string[]> {
  const failures: string[] = [];
  await atOnce(ran, AT_ONCE, async (instance) => {
    try {
      if ((await statusOf(client, instance)) === 'Stopped') await start(client, instance);
      await setEphemeral(client, instance, true);
    } catch (error) {
      failures.push(`Instance "${keyOf(instance)}" did not start: ${messageOf(error)}`);
    }
  });
  return failures;
}

async function statusOf(client: IncusClient, { project, name }: Named): Promise<string> {
  const { envelope } = await client.raw<Instance>('GET', path`/1.0/instances/${name}?project=${project}`);
  return envelope.metadata.status;
}

async function refuseFailures(client: IncusClient, waiting: readonly RunningInstance[]): Promise<void> {
  const failure = (await openWarnings(client)).find(
    ({ type, entity_url: url }) =>
      type === 'Failed to autostart instance' && waiting.some(({ name }) => url.split('?')[0] === path`/1.0/instances/${name}`),
  );
  if (failure === undefined) return;
  throw new Fault(
    'internal',
    `${failure.entity_url} does not start: ${failure.last_message}. Correct it on the source, or stop it there before the takeover`,
  );
}
