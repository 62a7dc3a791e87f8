/** With each argument list of its usage lines, the stock 7.0 client and ours ask a server for the same. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, mkdtempSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { ClientInProcess } from '../fixtures/client-in-process.js';
import { stockClient70 } from '../fixtures/daemon.js';
import { describeIf } from '../fixtures/skip.js';
import { argumentLists } from '../fixtures/stock-usage/argument-lists.js';
import { type RecordedRequest, RecordingServer } from '../fixtures/stock-usage/recording-server.js';
import { STOCK_COMMANDS } from '../fixtures/stock-usage/stock-commands.js';

/** They need a terminal or UEFI data, listen, or change this machine or the client. `stock-usage.test.ts` checks their numbers of arguments. */
const NOT_RUN =
  /^(admin (cluster|init|shutdown|waitready)|alias|cluster join|completion|console|default|image generate-metadata|low-level (nvram (edit|set)|secureboot)|manpage|monitor|port-forward|project switch|remote|top|wait|webui)( |$)|(file edit| mount| nbd)$/;

/** With this server, the stock client ends before it sends an argument. */
const NOT_REACHED = [
  'admin recover',
  'admin update-certificate',
  'cluster enable',
  'cluster evacuate',
  'cluster restore',
  'cluster revoke-token',
  'config trust revoke-token',
];

/** Command lines whose requests differ, with the reason. */
const KNOWN: Readonly<Record<string, string>> = {
  'config unset user.x-key1 user.x-key2':
    'The stock client takes the first key for an instance, although no instance has a dot in its name',
};

/** Standard input of the `edit` commands whose objects have no description. */
const INPUTS: Readonly<Record<string, string>> = {
  'config edit': 'config: {}',
  'config metadata edit': 'architecture: x86_64',
  'image edit': 'public: true',
};

function inputOf(path: string, list: readonly string[]): string {
  if (!path.endsWith(' edit')) return '';
  return list.join().includes('x-snapshot') ? 'expires_at: 2097-01-01T00:00:00Z' : (INPUTS[path] ?? 'description: edited');
}

/** What stands for a placeholder that cannot be any word. */
const VALUES: Readonly<Record<string, string>> = {
  'API-path': '/1.0/x-path',
  'backup-file': 'x-file',
  'cert.crt': 'x.crt',
  'cert.key': 'x.key',
  action: 'rebuild-config-volume',
  directory: 'x-file',
  file: 'x.crt',
  GUID: '8be4df61-93ca-11d2-aa0d-00e098032b8c',
  remote: 'far',
  'rootfs-tarball': 'x-file',
  tarball: 'x-file',
  type: 'custom',
  URL: 'https://x-url.invalid/',
};

const OBJECT = {
  content_type: 'block',
  status_code: 102,
  managed: true,
  enabled: true,
  public: true,
  ...Object.fromEntries(['created_at', 'uploaded_at', 'expires_at', 'last_used_at'].map((field) => [field, '2026-01-01T00:00:00Z'])),
  config: { 'user.x-key1': 'old', 'user.x-key2': 'old' },
  properties: {},
  addresses: [],
  profiles: ['x-profile1'],
  devices: { 'x-device1': { type: 'disk', pool: 'x-pool1', source: 'x-volume1' } },
};

/** Every other placeholder becomes a word that begins with `x-`, and that occurs once in the list. */
function filled(list: readonly string[]): string[] {
  const counts = new Map<string, number>();
  const valueOf = (_match: string, name: string): string => {
    counts.set(name, (counts.get(name) ?? 0) + 1);
    return VALUES[name] ?? `${name === 'key' ? 'user.' : ''}x-${name}${counts.get(name)}`;
  };
  return list.map((word) => word.replace(/<([^>]+)>/g, valueOf));
}

/** All lists without a remote, one for each position of remotes, and two in the older form `<key> <value>`. */
function listsToRun(usage: string): string[][] {
  const lists = argumentLists(usage);
  const remotesOf = (list: readonly string[]): string => list.flatMap((word, index) => (word.includes('<remote>') ? [index] : [])).join();
  const chosen = lists.filter((list) => remotesOf(list) === '' || lists.find((one) => remotesOf(one) === remotesOf(list)) === list);
  const older = chosen.filter((list) => list.join().includes('=')).slice(0, 2);
  return [...chosen, ...older.map((list) => list.flatMap((word) => word.split('=')))].map(filled);
}

/** The fields of a body in which an argument arrived. */
function argumentsIn(value: unknown, field: string): string[] {
  // A migration repeats the devices that it has read.
  if (field === '.Devices') return [];
  if (typeof value === 'object' && value !== null)
    return Object.entries(value).flatMap(([key, item]) => argumentsIn(item, `${field}.${key}`));
  // Both name the image: every alias of the server is its own target.
  const fact = `${field.replace('.source.alias', '.source.fingerprint')}=${String(value)}`;
  // An empty option of a device is the same as none.
  return fact.includes('x-') && !/\.(name|path)=$/.test(fact) ? [fact] : [];
}

/** Each write, with the arguments that it carries. */
function writesOf(requests: readonly RecordedRequest[]): string[] {
  const writes = requests.filter(({ method }) => method !== 'GET');
  const lines = writes.map(({ method, path, body }) => [method, path, ...argumentsIn(body, '').sort()].join(' '));
  return lines.sort();
}

describeIf(stockClient70() !== undefined, 'needs the 7.0 client')('the argument lists of Incus 7.0', () => {
  const directory = mkdtempSync(join(tmpdir(), 'incus-ts-usage-'));
  const servers = { unix: new RecordingServer('local', OBJECT), far: new RecordingServer('far', OBJECT) };
  const start = process.cwd();
  let ours: ClientInProcess;

  beforeAll(async () => {
    for (const [name, server] of Object.entries(servers)) await server.listen(join(directory, `${name}.socket`));
    process.chdir(directory);
    mkdirSync('client');
    writeFileSync(
      'client/config.yml',
      `default-remote: local\nremotes:\n  far:\n    addr: unix:${directory}/far.socket\n    protocol: incus\n`,
    );
    const { certificate, key } = selfSignedCertificate({ commonName: 'usage', usage: 'client' });
    for (const [name, content] of Object.entries({ 'x.crt': certificate, 'x.key': key, 'x-file': '', 'x-path1': '', 'x-path2': '' }))
      writeFileSync(name, content);
    ours = new ClientInProcess(directory);
  });
  afterAll(() => {
    ours.dispose();
    process.chdir(start);
    for (const server of Object.values(servers)) server.close();
    rmSync(directory, { recursive: true });
  });

  async function runStock(argv: readonly string[], input: string): Promise<number> {
    const env = { INCUS_DIR: directory, INCUS_CONF: join(directory, 'client'), HOME: directory };
    writeFileSync('input', input);
    const stdin = openSync('input', 'r');
    const [status] = (await once(spawn(stockClient70()!, argv, { env, stdio: [stdin, 'ignore', 'ignore'] }), 'exit')) as [number];
    closeSync(stdin);
    return status;
  }

  /** The writes to each server. Without any, the arguments that were looked up on it. */
  function asked(): string {
    const requests = Object.entries(servers).map(([name, server]) => ({ name, all: server.take() }));
    const writes = requests.flatMap(({ name, all }) => writesOf(all).map((line) => `${name}: ${line}`));
    if (writes.length > 0) return writes.join('; ');
    const reads = requests.flatMap(({ name, all }) =>
      all.flatMap(({ path }) => (path.match(/x-[\w-]+\d/g) ?? []).map((word) => `${name}: ${word}`)),
    );
    return [...new Set(reads)].sort().join('; ');
  }

  const commands = STOCK_COMMANDS.filter(({ path, usage }) => usage !== '[command]' && !NOT_RUN.test(path));

  test.each(commands.map(({ path, usage }) => [path, usage]))('%s %s', async (path, usage) => {
    const differences = [];
    let compared = 0;
    for (const list of listsToRun(usage)) {
      const argv = [...path.split(' '), ...list];
      const input = inputOf(path, list);
      // The stock client does not overwrite the target of an earlier export.
      rmSync('x-target-file1', { force: true });
      const stockStatus = await runStock(argv, input);
      const stock = asked();
      const { status, stderr } = await ours.run(argv, input);
      const own = asked();
      if (stockStatus !== 0 && stock === '') continue;
      compared++;
      const isSame = own === stock && (stockStatus !== 0 || status === 0);
      if (isSame === Object.hasOwn(KNOWN, argv.join(' '))) differences.push({ list: list.join(' '), stock, ours: own, stderr });
    }
    expect(differences).toEqual([]);
    expect(compared > 0).toBe(!NOT_REACHED.includes(path));
  });
});
