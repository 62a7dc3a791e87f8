import { existsSync, writeFileSync } from 'node:fs';
import type { Cluster, ClusterMember, ClusterMemberState, ClusterNotices } from '@incus/api/cluster/cluster.js';
import type { Server } from '@incus/api/server/server.js';
import { messageOf } from '@incus/base/fault.js';
import { CodedError } from '../../coded-error.js';
import { command, group } from '../../cli/command.js';
import { boolFlag, columnsFlag, formatFlag, textFlag } from '../../cli/flags.js';
import { confirmDeletion } from '../../input/confirm-deletion.js';
import type { Column } from '../../output/columns.js';
import { checkListFormat, yamlOf } from '../../output/render.js';
import { print, printLine } from '../../output/stdio.js';
import { printObjects } from '../objects/listing.js';
import { ETCD_FLAGS, etcdOfFlags, requireEtcdChoice } from './etcd.js';
import { groups } from './group.js';
import { health } from './health.js';
import { memberUrl, requireCluster } from './member.js';
import { edit, get, set, unset } from './member-config.js';
import { evacuate, restore } from './member-state.js';
import { printNotices } from './notices.js';
import { reboot } from './reboot.js';
import { role } from './role.js';
import { add, listTokens, revokeToken } from './tokens.js';
import { upgrade } from './upgrade.js';
import { readKeyPair } from '../../input/key-pair-files.js';
import { join } from './join.js';
import { FILTER_HELP, filtered, remoteAndFilters } from '../objects/filters.js';
import { markOff, shutdown } from './shutdown.js';
import { lookAt } from '../../config/looking.js';
import { retire } from './retire.js';

const USAGE = '[<remote>:]<member>';

const DEFAULT_COLUMNS = 'nurafdsm';
const columnsFor = (format: string): Readonly<Record<string, Column<ClusterMember>>> => ({
  n: { name: 'NAME', show: (it) => it.server_name },
  u: { name: 'URL', show: (it) => it.url },
  r: { name: 'ROLES', show: (it) => (it.roles ?? []).join(format === 'csv' ? ',' : '\n') },
  a: { name: 'ARCHITECTURE', show: (it) => it.architecture },
  f: { name: 'FAILURE DOMAIN', show: (it) => it.failure_domain },
  d: { name: 'DESCRIPTION', show: (it) => it.description },
  s: { name: 'STATUS', show: (it) => it.status.toUpperCase() },
  m: { name: 'MESSAGE', show: (it) => it.message },
  v: { name: 'VERSION', show: (it) => it.x_release ?? '' },
});

const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:] [<filter>...]',
  short: 'List all the cluster members',
  long: `List all the cluster members

${FILTER_HELP}

Default column layout: nurafdsm

Columns (-c):
    n - Server name
    u - URL
    r - Roles
    a - Architecture
    f - Failure Domain
    d - Description
    s - Status
    m - Message
    v - Version (added to the default table if the server reports it)`,
  arity: [0, -1],
  flags: {
    columns: columnsFlag(DEFAULT_COLUMNS),
    format: formatFlag(),
    'all-projects': boolFlag('Display clusters from all projects'),
  },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags, given }) {
    if (cli.flags.project !== '' && flags['all-projects']) throw new Error("Can't specify --project with --all-projects");
    const { remote, filters } = remoteAndFilters(cli.config, args);
    const client = await cli.server(remote);
    await requireCluster(client);
    const { value: all } = await client.get<ClusterMember[]>('/1.0/cluster/members', { query: { recursion: 1 } });
    const value = filtered(all, filters, 'ClusterMember', { name: 'server_name' });
    const known = columnsFor(flags.format);
    // Scripts count the columns of the other formats.
    const showsVersion = !given.has('columns') && flags.format.startsWith('table') && value.some((it) => it.x_release !== undefined);
    const columns = showsVersion ? `${flags.columns}v` : flags.columns;
    printObjects({ format: flags.format, columns, known, items: value, type: '[]ClusterMember' });
  },
});

const show = command({
  name: 'show',
  usage: USAGE,
  short: 'Show details of a cluster member',
  arity: [1, 1],
  async run({ cli, args }) {
    const { client, name } = await cli.resource(args[0]!);
    const { value } = await client.get<ClusterMember>(memberUrl(name));
    print(yamlOf(value, 'ClusterMember'));
  },
});

const info = command({
  name: 'info',
  usage: USAGE,
  short: 'Show useful information about a cluster member',
  arity: [1, 1],
  async run({ cli, args }) {
    const { client, name } = await cli.resource(args[0]!);
    await client.requireExtension('cluster_member_state');
    const { value } = await client.get<ClusterMemberState>(`${memberUrl(name)}/state`);
    print(yamlOf(value, 'ClusterMemberState'));
  },
});

const rename = command({
  name: 'rename',
  aliases: ['mv'],
  usage: '[<remote>:]<member> <new-name>',
  short: 'Rename a cluster member',
  arity: [2, 2],
  async run({ cli, args }) {
    const { client, name } = await cli.resource(args[0]!);
    await client.post(memberUrl(name), { server_name: args[1]! });
    if (!cli.quiet) printLine(`Member ${name} renamed to ${args[1]!}`);
  },
});

const FORCE_WARNING = `Forcefully removing a server from the cluster is a last resort.

The removed server does not work until it is reset. The cluster loses the
instances, images and storage volumes that only this server holds.

If the server still runs, move its instances and volumes to other members and
remove it without --force. Use --force only if the server is broken, was
reinstalled or will not return.

`;

const remove = command({
  name: 'remove',
  aliases: ['rm'],
  usage: USAGE,
  short: 'Remove a member from the cluster',
  arity: [1, 1],
  flags: {
    force: boolFlag('Force removing a member, even if degraded', 'f'),
    yes: boolFlag("Don't require user confirmation for using --force"),
    successor: textFlag('Member that takes over its replicas and cluster groups'),
  },
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0]!);
    if (flags.successor) await client.requireExtension('x_member_successors');
    if (flags.force && !flags.yes) {
      await lookAt(client, memberUrl(name));
      confirmDeletion(`${FORCE_WARNING}Are you really sure you want to force removing ${name}? (yes/no): `);
    }
    const { envelope } = await client.call<ClusterNotices | null>('DELETE', memberUrl(name), {
      query: { force: flags.force ? 1 : undefined, 'x-successor': flags.successor || undefined },
    });
    if (!cli.quiet) printLine(`Member ${name} removed`);
    printNotices(envelope.metadata);
  },
});

const enable = command({
  name: 'enable',
  usage: '[<remote>:] <name>',
  short: 'Enable clustering on a single non-clustered server',
  long: `Enable clustering on a single non-clustered server

The server becomes the first member of a new cluster, under the given name. It
must be available on the network: if 'incus config get core.https_address'
shows no address, set one first.

The members keep the cluster log themselves, unless --etcd is given. This
cannot be changed later.`,
  arity: [1, 2],
  flags: ETCD_FLAGS,
  async run({ cli, args, flags }) {
    const etcd = etcdOfFlags(flags);
    const { client } = await cli.remote(args.length === 2 ? args[0]! : '');
    const { value: server } = await client.get<Server>('/1.0').catch((error: unknown) => {
      throw new Error(`Failed to retrieve current server config: ${messageOf(error)}`, { cause: error });
    });
    if (!server.config['core.https_address'] && !server.config['cluster.https_address'])
      throw new CodedError('not-listening', 'This server is not available on the network');
    const { value: cluster, etag } = await client.get<Cluster>('/1.0/cluster').catch((error: unknown) => {
      throw new Error(`Failed to retrieve current cluster config: ${messageOf(error)}`, { cause: error });
    });
    if (etcd !== undefined) await requireEtcdChoice(client);
    if (cluster.enabled) throw new Error('This server is already clustered');
    const body = {
      server_name: args.at(-1)!,
      enabled: true,
      member_config: null,
      cluster_address: '',
      cluster_certificate: '',
      server_address: '',
      cluster_token: '',
      ...(etcd && { x_etcd: etcd }),
    };
    try {
      await (await client.operation('PUT', '/1.0/cluster', body, { etag })).wait();
    } catch (error) {
      throw new Error(`Failed to configure cluster: ${messageOf(error)}`, { cause: error });
    }
    printLine('Clustering enabled');
  },
});

const updateCertificate = command({
  name: 'update-certificate',
  aliases: ['update-cert'],
  usage: '[<remote>:] <cert.crt> <cert.key>',
  short: 'Update cluster certificate',
  long: 'Replace the cluster certificate with the certificate and key in two PEM files.',
  arity: [2, 3],
  flags: { force: boolFlag('Continue if members are offline; they install the certificate when they return') },
  async run({ cli, args, flags }) {
    const { client, remote } = await cli.remote(args.length === 3 ? args[0]! : '');
    const [certificateFile, keyFile] = args.slice(-2) as [string, string];
    await requireCluster(client);
    const { certificate, key } = readKeyPair(certificateFile, keyFile);
    const body = { cluster_certificate: certificate, cluster_certificate_key: key };
    await client.requireExtension('clustering_update_cert');
    await client.put(`/1.0/cluster/certificate${flags.force ? '?force=1' : ''}`, body);
    // We know the remote by its old certificate.
    const known = cli.config.serverCertificatePath(remote);
    if (existsSync(known)) writeFileSync(known, certificate, { mode: 0o644 });
    if (!cli.quiet) printLine('Successfully updated cluster certificates');
  },
});

export const cluster = group({
  name: 'cluster',
  short: 'Manage cluster members',
  commands: [
    list,
    rename,
    remove,
    show,
    info,
    health,
    get,
    set,
    unset,
    enable,
    edit,
    add,
    join,
    listTokens,
    revokeToken,
    updateCertificate,
    evacuate,
    restore,
    retire,
    reboot,
    shutdown,
    markOff,
    upgrade,
    groups,
    role,
  ],
});
