import type { Access } from '@incus/api/access/access.js';
import type { InstanceFull } from '@incus/api/instances/instance.js';
import { ENDS_EXTENSION, type InstanceEnds } from '@incus/api/instances/instance-end.js';
import type { InstanceHealth, InstanceState } from '@incus/api/instances/instance-state.js';
import type { Resources } from '@incus/api/host/resources.js';
import type { Server } from '@incus/api/server/server.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path, readBody } from '@incus/client/incus-client.js';
import { CodedError } from '../coded-error.js';
import { command } from '../cli/command.js';
import { boolFlag, parseFlagBool, textFlag } from '../cli/flags.js';
import { ifFound } from '../cli/if-found.js';
import { isZeroTime, localDate, localDateOrEmpty } from '../output/dates.js';
import { byBytes } from '../output/go-text.js';
import { yesNo } from '../output/columns.js';
import { yamlOf } from '../output/render.js';
import { binarySize, decimalSize } from '../output/sizes.js';
import { print, printLine } from '../output/stdio.js';
import { boxTable } from '../output/table.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { tasksOf, TODO_KEY } from '@incus/api/instances/annotations.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import type { Route } from '@incus/api/ingress/route.js';
import { messageOf } from '@incus/base/fault.js';
import { lifetimeText } from './instance/lifetime-text.js';
import { endsText, reasonText } from './instance/ends-text.js';

export const info = command({
  name: 'info',
  usage: '[<remote>:][<instance>]',
  short: 'Show instance or server information',
  example: `incus info [<remote>:]<instance> [--show-log]
    For instance information.

incus info [<remote>:] [--resources]
    For server information.`,
  arity: [0, 1],
  flags: {
    'show-access': boolFlag("Show the instance's access list"),
    'show-log': textFlag("Show the instance's recent log entries, or the named log file", { bare: 'default' }),
    'show-stops': boolFlag('Show only why the instance stopped or restarted, also after its deletion'),
    'show-sensitive': boolFlag("Show the server's secret settings, certificate and API extensions"),
    resources: boolFlag('Show the resources available to the server'),
    target: textFlag('Cluster member name'),
  },
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0] ?? '');
    if (name === '') return serverInfo(client, flags.target, flags.resources, flags['show-sensitive']);
    if (flags['show-access']) {
      const { value } = await client.get<Access>(path`/1.0/instances/${name}/access`);
      print(yamlOf(value, '[]AccessEntry'));
      return;
    }
    if (flags.target !== '') throw new Error('--target cannot be used with instances');
    if (flags['show-stops']) {
      await client.requireExtension(ENDS_EXTENSION);
      return print((await stopsText(client, name)).trimStart() || 'No stop is recorded\n');
    }
    await instanceInfo(client, name, logChoice(flags['show-log']));
  },
});

/** In Incus 6.0 the flag is a switch, so it may have a value such as `false`. */
function logChoice(value: string): string {
  const isOn = parseFlagBool(value);
  if (isOn === undefined) return value;
  return isOn ? 'default' : '';
}

async function serverInfo(client: IncusClient, target: string, resources: boolean, showSensitive: boolean): Promise<void> {
  if (target !== '' && !(await client.isClustered()))
    throw new CodedError('target-without-cluster', 'To use --target, the destination remote must be a cluster');
  const server = target === '' ? client : client.useTarget(target);
  if (resources) {
    const { resourcesText } = await import('./info-resources.js');
    const { value } = await server.get<Resources>('/1.0/resources');
    print(resourcesText(value));
    return;
  }
  const { value } = await server.get<Server>('/1.0');
  if (showSensitive) return print(yamlOf(value, 'Server'));
  const { withoutSecrets } = await import('./info-secrets.js');
  print(yamlOf(withoutSecrets(value), 'ServerFiltered'));
}

/** One level of indentation per two spaces. */
const line = (depth: number, label: string, value: string | number): string => `${'  '.repeat(depth)}${label}: ${value}\n`;

async function instanceInfo(client: IncusClient, name: string, log: string): Promise<void> {
  const [{ value: instance }, clustered] = await Promise.all([
    client.get<InstanceFull>(path`/1.0/instances/${name}`, { query: { recursion: 1 } }),
    client.isClustered(),
  ]);
  const type = instance.type || 'container';
  print(headText(instance, type, clustered) + todoText(instance));
  if (instance.config[ROUTES_KEY])
    print(await routesText(client, name).catch((error: unknown) => `\nRoutes: unknown (${messageOf(error)})\n`));
  // The state is unknown while the instance's member is offline.
  if (instance.state?.x_last_end !== undefined || (instance.state === null && (await client.hasExtension(ENDS_EXTENSION))))
    print(await stopsText(client, name).catch((error: unknown) => `\nRecent stops: unknown (${messageOf(error)})\n`));
  if (instance.state !== null && instance.state.pid !== 0) print(stateText(instance.state));
  print(snapshotsText(instance) + backupsText(instance));
  if (log === '') return;
  const file = log !== 'default' ? log : { container: 'lxc.log', 'virtual-machine': 'qemu.log' }[type];
  if (file === undefined) throw new Error(`Unsupported instance type: ${type}`);
  // An instance that never ran has no log file.
  const reading = client.stream('GET', path`/1.0/instances/${name}/logs/${file}`);
  const reply = await (log === 'default' ? ifFound(reading) : reading);
  printLine(`\nLog:\n\n${reply === undefined ? '' : (await readBody(reply)).toString()}`);
}

function headText(instance: InstanceFull, type: string, clustered: boolean): string {
  const running = instance.state !== null && instance.state.pid !== 0;
  let out = line(0, 'Name', instance.name);
  out += line(0, 'Description', instance.description);
  out += line(0, 'Status', instance.status.toUpperCase());
  if (!running && instance.state?.x_last_end) out += reasonText(instance.state.x_last_end);
  if (instance.state?.x_problem) out += line(0, 'Problem', instance.state.x_problem);
  out += line(0, 'Type', `${type}${isApplication(instance.config) ? ' (application)' : ''}${instance.ephemeral ? ' (ephemeral)' : ''}`);
  out += line(0, 'Architecture', instance.architecture);
  if (instance.location && clustered) out += line(0, 'Location', instance.location);
  if (running) out += line(0, 'PID', instance.state!.pid);
  if (!isZeroTime(instance.created_at)) out += line(0, 'Created', localDate(instance.created_at));
  if (!isZeroTime(instance.last_used_at)) out += line(0, 'Last Used', localDate(instance.last_used_at));
  if (running && !isZeroTime(instance.state!.started_at)) out += line(0, 'Started', localDate(instance.state!.started_at));
  const lifetime = lifetimeText(instance.expanded_config ?? {});
  if (lifetime !== '') out += line(0, 'Expires', lifetime);
  return out;
}

async function routesText(client: IncusClient, instance: string): Promise<string> {
  const { value } = await client.get<Route[]>('/1.0/x-routes', { query: { instance } });
  const portOf = ({ backends }: Route): number | undefined => backends.find((one) => one.instance === instance)?.port;
  return `\nRoutes:\n${value.map((route) => line(1, route.url, `port ${portOf(route)}, ${route.status.toUpperCase()}`)).join('')}`;
}

async function stopsText(client: IncusClient, name: string): Promise<string> {
  return endsText((await client.get<InstanceEnds>(path`/1.0/x-instance-ends/${name}`)).value);
}

function todoText({ name, project, config }: InstanceFull): string {
  const tasks = tasksOf(config[TODO_KEY]).map((task) => `  - ${task}\n`);
  const unset = shellCommand('incus', 'config', 'unset', name, TODO_KEY, ...(project === 'default' ? [] : ['--project', project]));
  return tasks.length === 0 ? '' : `\nLeft to do:\n${tasks.join('')}  When it is done: ${unset}\n`;
}

/** Known only inside of virtual machines with an agent. */
interface OsInfo {
  readonly os: string;
  readonly os_version: string;
  readonly kernel_version: string;
  readonly hostname: string;
  readonly fqdn: string;
}

function stateText(state: InstanceState): string {
  const os = (state as InstanceState & { os_info?: OsInfo | null }).os_info;
  let out = (state.x_health ? healthText(state.x_health) : '') + (os ? osText(os) : '');
  out += `\nResources:\n${line(1, 'Processes', state.processes)}`;
  out += section('Disk usage', diskText(state));
  out += section('CPU usage', state.cpu.usage === 0 ? '' : line(2, 'CPU usage (in seconds)', Math.floor(state.cpu.usage / 1e9)));
  out += section('Memory usage', memoryText(state));
  return out + section('Network usage', networkText(state));
}

function healthText({ status, since, failures, last_check: last }: InstanceHealth): string {
  let out = `\nHealth:\n${line(1, 'Status', status.toUpperCase())}${line(1, 'Since', localDate(since))}`;
  if (failures > 0) out += line(1, 'Failures in a row', failures);
  if (last === null) return out;
  out += line(1, 'Last check', `${localDate(last.at)}, ${last.passed ? 'passed' : 'failed'}: ${last.message}`);
  const output = last.output.trimEnd();
  return out + section('Output', output && `    ${output.replaceAll('\n', '\n    ')}\n`);
}

const section = (title: string, content: string): string => (content === '' ? '' : `  ${title}:\n${content}`);

const osText = (os: OsInfo): string =>
  `\nOperating System:\n${line(1, 'OS', os.os)}${line(1, 'OS Version', os.os_version)}${line(1, 'Kernel Version', os.kernel_version)}${line(1, 'Hostname', os.hostname)}${line(1, 'FQDN', os.fqdn)}`;

const diskText = (state: InstanceState): string =>
  Object.entries(state.disk ?? {})
    .filter(([, disk]) => disk.usage !== 0)
    .map(([name, disk]) => line(2, name, binarySize(disk.usage)))
    .join('');

function memoryText({ memory }: InstanceState): string {
  const rows: [label: string, bytes: number][] = [
    ['Memory (current)', memory.usage],
    ['Memory (peak)', memory.usage_peak],
    ['Swap (current)', memory.swap_usage],
    ['Swap (peak)', memory.swap_usage_peak],
  ];
  return rows
    .filter(([, bytes]) => bytes !== 0)
    .map(([label, bytes]) => line(2, label, binarySize(bytes)))
    .join('');
}

function networkText(state: InstanceState): string {
  const networks = Object.entries(state.network ?? {}).sort(([a], [b]) => byBytes(a, b));
  return networks
    .map(([name, network]) => {
      let out = `    ${name}:\n${line(3, 'Type', network.type)}${line(3, 'State', network.state.toUpperCase())}`;
      if (network.host_name) out += line(3, 'Host interface', network.host_name);
      if (network.hwaddr) out += line(3, 'MAC address', network.hwaddr);
      if (network.mtu) out += line(3, 'MTU', network.mtu);
      out += line(3, 'Bytes received', decimalSize(network.counters.bytes_received));
      out += line(3, 'Bytes sent', decimalSize(network.counters.bytes_sent));
      out += line(3, 'Packets received', network.counters.packets_received);
      out += line(3, 'Packets sent', network.counters.packets_sent);
      out += '      IP addresses:\n';
      for (const address of network.addresses ?? []) {
        const gap = address.family === 'inet' ? '  ' : ' ';
        out += `        ${address.family}:${gap}${address.address}/${address.netmask} (${address.scope})\n`;
      }
      return out;
    })
    .join('');
}

/** A space, not nothing, is what stock puts where there is no date. */
const dateCell = (time: string): string => localDateOrEmpty(time) || ' ';

function snapshotsText(instance: InstanceFull): string {
  const snapshots = instance.snapshots ?? [];
  if (snapshots.length === 0) return '';
  const rows = snapshots.map((it) => [it.name.split('/').pop()!, dateCell(it.created_at), dateCell(it.expires_at), yesNo(it.stateful)]);
  return `\nSnapshots:\n${boxTable(['Name', 'Taken at', 'Expires at', 'Stateful'], rows)}`;
}

function backupsText(instance: InstanceFull): string {
  const backups = instance.backups ?? [];
  if (backups.length === 0) return '';
  const rows = backups.map((it) => [
    it.name,
    dateCell(it.created_at),
    dateCell(it.expires_at),
    yesNo(it.instance_only),
    yesNo(it.optimized_storage),
  ]);
  return `\nBackups:\n${boxTable(['Name', 'Taken at', 'Expires at', 'Instance Only', 'Optimized Storage'], rows)}`;
}
