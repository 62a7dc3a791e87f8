import { copyFileSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pemTextOf } from '@incus/client/pem-file.js';
import { CodedError } from '../../coded-error.js';
import type { Cli } from '../../cli/cli.js';
import { command, group } from '../../cli/command.js';
import { columnsFlag, formatFlag, textFlag } from '../../cli/flags.js';
import { apiTokenFile } from '../../config/api-tokens.js';
import type { ClientConfig, Remote } from '../../config/client-config.js';
import { createClientCertificate } from '../../config/client-certificate.js';
import { addressList } from '../../config/remote-addresses.js';
import type { Column } from '../../output/columns.js';
import { parseColumns, rowsOf, yesNo } from '../../output/columns.js';
import { quoted } from '../../output/go-text.js';
import { byColumns } from '../../output/natural-sort.js';
import { checkListFormat, printListing } from '../../output/render.js';
import { printErrorLine, printLine, printRaw } from '../../output/stdio.js';
import { add, remoteUrls, requireClientCertificate } from './add.js';
import { getClientToken } from './client-token.js';
import { proxy } from './proxy.js';

interface Row {
  readonly name: string;
  readonly remote: Remote;
  readonly current: boolean;
}

const DEFAULT_COLUMNS = 'nupaPsg';
const COLUMNS: Readonly<Record<string, Column<Row>>> = {
  n: { name: 'NAME', show: (it) => (it.current ? `${it.name} (current)` : it.name) },
  u: { name: 'URL', show: (it) => urlsText(it.remote) },
  p: { name: 'PROTOCOL', show: (it) => it.remote.protocol },
  a: { name: 'AUTH TYPE', show: (it) => it.remote.authType || usualAuthType(it.remote) },
  P: { name: 'PUBLIC', show: (it) => yesNo(it.remote.public) },
  s: { name: 'STATIC', show: (it) => yesNo(it.remote.static) },
  g: { name: 'GLOBAL', show: (it) => yesNo(it.remote.global) },
};

function urlsText(remote: Remote): string {
  const urls = addressList(remote);
  return urls.map((url) => (urls.length > 1 && url === remote.lastWorking ? `${url} (last)` : url)).join('\n');
}

function usualAuthType(remote: Remote): string {
  if (remote.addr.startsWith('unix:')) return 'file access';
  return remote.protocol === 'incus' ? 'tls' : 'none';
}

const list = command({
  name: 'list',
  aliases: ['ls'],
  short: 'List the available remotes',
  long: `List the available remotes

Default column layout: nupaPsg

Columns (-c):
  n - Name
  u - URL
  p - Protocol
  a - Auth Type
  P - Public
  s - Static
  g - Global`,
  arity: [0, 0],
  flags: { format: formatFlag(), columns: columnsFlag(DEFAULT_COLUMNS) },
  check: (flags) => checkListFormat(flags.format),
  run({ cli, flags }) {
    const { config } = cli;
    const columns = parseColumns(COLUMNS, flags.columns);
    const rows = [...config.remotes].map(([name, remote]) => ({ name, remote, current: name === config.defaultRemote }));
    printListing(flags.format, {
      header: columns.map((column) => column.name),
      rows: rowsOf(columns, rows).sort(byColumns),
      raw: Object.fromEntries([...config.remotes].map(([name, remote]) => [name, asRecord(remote)])),
      type: '{}Remote',
    });
  },
});

const asRecord = (remote: Remote): Record<string, unknown> => ({
  Addr: remote.addr,
  AuthType: remote.authType,
  KeepAlive: remote.keepAlive,
  Project: remote.project,
  Protocol: remote.protocol,
  Public: remote.public,
  Global: remote.global,
  Static: remote.static,
});

/** @throws Error unless the remote exists and may be changed. */
function changeable(cli: Cli, name: string): Remote {
  const remote = cli.config.remotes.get(name);
  if (remote === undefined) throw new CodedError({ code: 'unknown-remote', word: name }, `Remote ${name} doesn't exist`);
  if (remote.static) throw new Error(`Remote ${name} is static and cannot be modified`);
  return remote;
}

/** Certificates of a system-wide remote, for the user's own copy of it. */
function copyGlobalCertificates(config: ClientConfig, from: string, to: string): void {
  const files = [
    ['servercerts', 'crt'],
    ['clientcerts', 'crt'],
    ['clientcerts', 'key'],
    ['clientcerts', 'ca'],
  ] as const;
  for (const [dir, extension] of files) {
    const source = config.globalPath(dir, `${from}.${extension}`);
    if (!existsSync(source)) continue;
    const target = config.path(dir, `${to}.${extension}`);
    mkdirSync(dirname(target), { recursive: true, mode: 0o750 });
    copyFileSync(source, target);
  }
}

/** Where the login to a remote is kept: its OIDC tokens or API token, and the cookies of the stock client. */
const LOGIN_FILES = [(remote: string) => ['oidctokens', `${remote}.json`], apiTokenFile, (remote: string) => ['jars', remote]];

const rename = command({
  name: 'rename',
  aliases: ['mv'],
  usage: '<remote> <new-name>',
  short: 'Rename remotes',
  arity: [2, 2],
  run({ cli, args }) {
    const [from, to] = args as [string, string];
    const { config } = cli;
    const remote = changeable(cli, from);
    if (config.remotes.has(to)) throw new CodedError('remote-exists', `Remote ${to} already exists`);
    const certificate = config.serverCertificatePath(from);
    if (existsSync(certificate)) {
      if (remote.global) copyGlobalCertificates(config, from, to);
      else renameSync(certificate, join(dirname(certificate), `${to}.crt`));
    }
    for (const extension of remote.global ? [] : ['crt', 'key', 'ca']) {
      const own = config.path('clientcerts', `${from}.${extension}`);
      if (existsSync(own)) renameSync(own, config.path('clientcerts', `${to}.${extension}`));
    }
    for (const place of LOGIN_FILES) {
      if (existsSync(config.path(...place(from)))) renameSync(config.path(...place(from)), config.path(...place(to)));
    }
    config.remotes.set(to, { ...remote, global: false });
    config.remotes.delete(from);
    if (config.defaultRemote === from) config.defaultRemote = to;
    config.save();
  },
});

const remove = command({
  name: 'remove',
  aliases: ['rm'],
  usage: '<remote>',
  short: 'Remove remotes',
  arity: [1, 1],
  run({ cli, args }) {
    const name = args[0]!;
    const { config } = cli;
    const remote = changeable(cli, name);
    if (remote.global) throw new Error(`Remote ${name} is global and cannot be removed`);
    if (config.defaultRemote === name) throw new CodedError('default-remote', "Can't remove the default remote");
    config.remotes.delete(name);
    for (const file of [config.serverCertificatePath(name), ...LOGIN_FILES.map((place) => config.path(...place(name)))]) {
      rmSync(file, { force: true });
    }
    config.save();
  },
});

const switchTo = command({
  name: 'switch',
  aliases: ['set-default'],
  usage: '<remote>',
  short: 'Switch the default remote',
  arity: [1, 1],
  run({ cli, args }) {
    if (!cli.config.remotes.has(args[0]!))
      throw new CodedError({ code: 'unknown-remote', word: args[0]! }, `Remote ${args[0]!} doesn't exist`);
    if (cli.config.isFromEnvironment(args[0]!)) throw new Error('The remote of INCUS_URL cannot be saved. Use "incus remote add"');
    cli.config.defaultRemote = args[0]!;
    cli.config.save();
  },
});

/** A system-wide remote becomes the user's own. */
function change(cli: Cli, name: string, values: (remote: Remote) => Partial<Remote>): void {
  const remote = changeable(cli, name);
  const changed = { ...remote, ...values(remote), global: false };
  if (remote.global) copyGlobalCertificates(cli.config, name, name);
  cli.config.remotes.set(name, changed);
  cli.config.save();
}

/** As in Incus 6.0, it does not complete the URL. */
const setUrl = command({
  name: 'set-url',
  usage: '<remote> <URL>...',
  short: 'Set the URL for the remote',
  arity: [2, -1],
  run: ({ cli, args: [name = '', ...urls] }) =>
    change(cli, name, ({ protocol }) => ({ addr: urls.length === 1 ? urls[0]! : remoteUrls(protocol, urls), lastWorking: '' })),
});

const setUrls = command({
  name: 'set-urls',
  usage: '<remote> <IP|FQDN|URL>...',
  short: 'Set the addresses of a remote',
  long: 'Set the addresses of a remote\n\nThe client uses the first that answers, and starts with that one next time.',
  example: 'incus remote set-urls office 10.0.0.1 10.0.0.2 10.0.0.3',
  arity: [2, -1],
  run: ({ cli, args: [name = '', ...urls] }) =>
    change(cli, name, ({ protocol }) => ({ addr: remoteUrls(protocol, urls), lastWorking: '' })),
});

const setKeepalive = command({
  name: 'set-keepalive',
  usage: '<remote> <seconds>',
  short: 'Keep the connection to a remote open between commands',
  long: `Keep the connection to a remote open between commands

A background process holds the connection until it was unused for so many seconds.
0 turns this off. It applies to remotes that use a TLS client certificate.`,
  arity: [2, 2],
  run({ cli, args: [name = '', seconds = ''] }) {
    // Node's timers end after 24 days.
    if (!/^\d{1,6}$/.test(seconds)) throw new Error('Keepalive timeouts must be positive integers of at most 6 digits');
    change(cli, name, () => ({ keepAlive: Number(seconds) }));
  },
});

const getDefault = command({
  name: 'get-default',
  short: 'Show the default remote',
  arity: [0, 0],
  run: ({ cli }) => printLine(cli.config.defaultRemote),
});

const generateCertificate = command({
  name: 'generate-certificate',
  short: 'Generate the client certificate',
  arity: [0, 0],
  run({ cli }) {
    if (cli.config.hasClientCertificate) throw new Error('A client certificate is already present');
    if (!cli.quiet) printErrorLine('Generating a client certificate. This may take a minute...');
    createClientCertificate(cli.config);
  },
});

/** Newer than 6.0: for adding this client to a server by hand. */
const getClientCertificate = command({
  name: 'get-client-certificate',
  usage: '[<target file>]',
  short: 'Show or save the client certificate',
  arity: [0, 1],
  flags: { format: textFlag('Format (pem)', { short: 'f', initial: 'pem' }) },
  run({ cli, args, flags }) {
    if (flags.format !== 'pem') throw new CodedError({ code: 'flag-value', word: 'format' }, `Invalid format ${quoted(flags.format)}`);
    requireClientCertificate(cli);
    const file = cli.config.path('client.crt');
    const certificate = pemTextOf(readFileSync(file), file);
    if (args[0] === undefined) printRaw(certificate);
    else writeFileSync(args[0], certificate);
  },
});

export const remote = group({
  name: 'remote',
  short: 'Manage the list of remote servers',
  commands: [
    add,
    generateCertificate,
    getClientCertificate,
    getClientToken,
    getDefault,
    list,
    proxy,
    rename,
    remove,
    switchTo,
    setKeepalive,
    setUrl,
    setUrls,
  ],
});
