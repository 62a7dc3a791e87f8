import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, request, type RequestListener } from 'node:http';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { text as allText } from 'node:stream/consumers';
import { QUICK_COMMANDS } from '../../apps/incus/src/quick/runtime-choice.js';
import { type CommandResult, TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { describeIf } from '../fixtures/skip.js';
import { Terminal } from '../fixtures/terminal.js';
import { until } from '../fixtures/until.js';

/**
 * Short commands run in QuickJS (`apps/incus/src/quick`), with the same code as in Node. Each runtime gets a daemon of its own and the same
 * shell lines, and the results must be equal. `cli-stock*.test.ts` compare the output with that of the stock client.
 */
const ROOT = join(import.meta.dirname, '../..');
const isBuilt = existsSync(join(ROOT, 'apps/incus/dist/incus-quick'));
const linesOf = (text: string): string[] => text.trim().split(/\n */);

/** Every command of `QUICK_COMMANDS`. Each line succeeds. */
const COMMANDS = linesOf(String.raw`
  incus version
  incus launch bb c2 -c user.a=b
  incus list -f json
  incus list -c nsbta user.a=b
  incus list -c n 'user.a=(?i)\pL' '[[:alpha:]]\d\z' type=container | grep c2
  incus list ipv4=10.0.0.0/8 ipv6=fd00::/8
  incus info c2 --show-log
  incus config set c1 user.text=grün user.more=0x10
  incus config get c1 user.text
  incus config unset c1 user.more
  incus config device add c1 data disk source=/tmp path=/a
  incus config device set c1 data path=/b
  incus config device get c1 data path
  incus config device list c1
  incus config device show c1
  incus config device remove c1 data
  incus config show c1 --expanded
  incus profile create p1
  incus profile set p1 user.a=b
  incus profile get p1 user.a
  incus profile unset p1 user.a
  incus profile device add p1 nothing none
  incus profile device show p1
  incus profile device remove p1 nothing
  incus profile add c1 p1
  incus profile show p1
  incus profile remove c1 p1
  incus profile list --all-projects -f yaml
  incus profile delete p1
  incus project list
  incus project show default
  incus project get-current
  incus network list -c n,m -f csv
  incus network show n1
  incus network get n1 ipv4.address
  incus storage list -c nDus
  incus storage show default | grep -v source
  incus storage volume create default v1
  incus storage volume show default v1
  incus storage volume list default -c tncu
  incus storage volume delete default v1
  incus pause c2
  incus resume c2
  incus restart c2 --force
  incus exec c2 -- echo hello
  incus run bb --no-wait -- echo hello
  echo hello | incus run bb --no-wait -- cat
  incus snapshot create c2 one
  incus snapshot rename c2 one two
  incus snapshot list c2 -f compact
  incus snapshot show c2 two
  incus stop c2 --force
  incus snapshot restore c2 two
  incus snapshot delete c2 two
  incus rename c2 c3
  incus delete c3
  incus create --empty c4
  incus start c1
  incus operation list -c t -f csv | grep -v TASK | grep -v WEBSOCKET || true
  incus warning list -c t
  incus query /1.0/instances/c4
  incus image list
  incus image info bb
  incus image show bb
  incus image alias list -f json
  incus cluster list 2>&1 | grep cluster
  incus cluster show none 2>&1 | grep .
  incus __complete profile show d
`);

/** Closed and unusable streams, pipes, many connections, and time zones. */
const SURROUNDINGS = linesOf(String.raw`
  incus exec c1 -- cat <&-
  incus exec c1 -- cat </
  printf 'a\0b' | incus exec c1 -- cat
  head -c 3000000 /dev/zero | incus exec c1 -- cat | cksum
  incus exec c1 -- sh -c 'echo out; echo err >&2; exit 3' >&-
  incus exec c1 -- sh -c 'echo out; echo err >&2; exit 3' 2>&-
  incus exec c1 -- echo lost 1<&0
  incus create --empty c5 <&-
  incus list >&-
  incus list 1<&0
  incus start nobody 2>&-
  incus info | head -1
  incus stop $(seq -f missing%g 80)
  incus list nowhere:
  incus --debug config get c1 user.text 2>&1 | cut -d ' ' -f 2-
  INCUS_DIR=/etc/passwd incus list
  TZ= incus snapshot list c1 -c E -f csv
  TZ=Europe/Dublin incus snapshot list c1 -c E -f csv
  TZ=:/usr/share/zoneinfo/Asia/Kolkata incus snapshot list c1 -c E -f csv
`);

/** Lines for which Node is chosen, with what they print. */
const FOR_NODE = [
  ['incus exec c1 -t -- echo once', 'once'],
  ['incus exec c1 --mode interactive -- echo once <&-', 'once'],
  [`echo 'description: typed' | incus create --empty c6`, 'Creating c6'],
  ['echo yes | incus delete -i c6', 'Remove c6'],
  ['incus storage info default', 'driver: '],
] as const;

const MODES = ['only', 'off'] as const;
type Mode = (typeof MODES)[number];
let daemons: Record<Mode, TestDaemon>;
let daemon: TestDaemon;

const environmentOf = (mode: Mode, extra: NodeJS.ProcessEnv = {}): NodeJS.ProcessEnv => ({
  ...process.env,
  PATH: `${join(ROOT, 'bin')}:${process.env['PATH']}`,
  INCUS_DIR: daemons[mode].dir,
  INCUS_CONF: join(daemons[mode].dir, 'client-ours'),
  INCUS_QUICK: mode,
  TZ: 'Asia/Tokyo',
  EMPTY: join(daemon.dir, 'empty'),
  ...extra,
});

async function shell(line: string, env: NodeJS.ProcessEnv): Promise<CommandResult> {
  const child = spawn('sh', ['-c', `exec <"$EMPTY"; ${line}`], { env, stdio: ['ignore', 'pipe', 'pipe'] });
  const [stdout, stderr, [status]] = await Promise.all([allText(child.stdout), allText(child.stderr), once(child, 'exit')]);
  return { status: status as number, stdout: withoutNature(stdout), stderr };
}

function catches(pid: number, signal: NodeJS.Signals): boolean {
  const [, mask] = /^SigCgt:\s*(\w+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))!;
  return ((BigInt(`0x${mask}`) >> BigInt(constants.signals[signal] - 1)) & 1n) === 1n;
}

/** Runs work in both runtimes at once, and expects equal results. */
async function inBoth<T>(work: (mode: Mode) => Promise<T>): Promise<T> {
  const [quick, node] = await Promise.all([work('only'), work('off')]);
  expect(quick).toEqual(node);
  return quick;
}

const play = (lines: readonly string[]): Promise<(CommandResult & { line: string })[]> =>
  inBoth(async (mode) => {
    const results = [];
    for (const line of lines) results.push({ line, ...(await shell(line, environmentOf(mode))) });
    return results;
  });

/** Runs one line in both runtimes against a server that answers with `listener`. */
async function against(listener: RequestListener, line: string): Promise<CommandResult> {
  const directory = mkdtempSync(join(tmpdir(), 'incus-ts-mock-'));
  const server = createServer(listener);
  try {
    await once(server.listen(join(directory, 'unix.socket')), 'listening');
    const result = await inBoth((mode) => shell(line, environmentOf(mode, { INCUS_DIR: directory })));
    return { ...result, stderr: result.stderr.replaceAll(directory, 'DIR') };
  } finally {
    server.closeAllConnections();
    server.close();
    rmSync(directory, { recursive: true });
  }
}

describeIf(isBuilt, 'needs a build with QuickJS')('commands without Node', () => {
  beforeAll(async () => {
    const start = (): Promise<TestDaemon> => TestDaemon.start({ flags: ['--fake'], name: 'quick' });
    daemon = await start();
    daemons = { only: daemon, off: await start() };
    const { metadataPath } = await busyboxImage(daemon.dir, { compression: 'gz' });
    writeFileSync(join(daemon.dir, 'empty'), '');
    const setup = `set -e
      incus storage create default dir
      incus profile device add default root disk path=/ pool=default
      incus network create n1 ipv4.address=none ipv6.address=none
      incus image import ${metadataPath} --alias bb
      incus create bb c1
      echo 'expires_at: 2041-07-01T12:00:00Z' | incus snapshot create c1 dated`;
    const results = await Promise.all(MODES.map((mode) => shell(setup, environmentOf(mode, { INCUS_QUICK: 'on' }))));
    expect(results.filter(({ status }) => status !== 0)).toEqual([]);
  }, 120_000);
  afterAll(() => Promise.all(MODES.map((mode) => daemons[mode].dispose())), 60_000);

  test('all give the same results as in Node', async () => {
    const isPlayed = (command: string): boolean => COMMANDS.some((line) => `${line} `.startsWith(`incus ${command} `));
    expect([...QUICK_COMMANDS].filter((command) => !isPlayed(command))).toEqual([]);
    expect((await play(COMMANDS)).filter(({ status }) => status !== 0)).toEqual([]);
  });

  test('give the same results with closed streams, pipes and time zones', async () => {
    const results = await play(SURROUNDINGS);
    const resultOf = (part: string): unknown => results.find(({ line }) => line.includes(part));
    expect(resultOf('cat <&-')).toMatchObject({ status: 0, stdout: '' });
    expect(resultOf('echo lost')).toMatchObject({ status: 1, stderr: 'Error: write /dev/stdout: bad file descriptor\n' });
    expect(resultOf('| head -1')).toMatchObject({ stderr: '' });
    expect(resultOf('Dublin')).toMatchObject({ stdout: '2041/07/01 13:00 IST\n' });
  });

  test.each([
    'incus list -c ns',
    'incus create bb t1 && incus start t1 && incus snapshot create t1 && incus delete -f t1',
    'incus exec c1 -T -- echo plain',
    'incus exec c1 -- echo piped | cat',
  ])('give the same results on a terminal: %s', async (line) => {
    const { status } = await inBoth(async (mode) => {
      const terminal = new Terminal('sh', ['-c', line], { columns: 100, rows: 30, env: environmentOf(mode) });
      // Progress lines depend on timing: only what stays on the screen is compared.
      return { status: await terminal.exitCode(60_000), screen: terminal.output.replaceAll('\r\n', '\n').replaceAll(/[^\n]*\r/g, '') };
    });
    expect(status).toBe(0);
  });

  test.each(['SIGINT', 'SIGTERM'] as const)('pass %s on to the command of exec', async (signal) => {
    const ended = await inBoth(async (mode) => {
      const args = ['exec', 'c1', '-n', '--', 'sh', '-c', 'echo started; sleep 100'];
      const client = spawn(join(ROOT, 'bin/incus'), args, { env: environmentOf(mode), stdio: ['ignore', 'pipe', 'ignore'] });
      await once(client.stdout, 'data');
      await until(() => catches(client.pid!, 'SIGTSTP'), 30_000, 'the signal handlers');
      client.kill(signal);
      return once(client, 'exit');
    });
    expect(ended).toEqual([128 + constants.signals[signal], null]);
  });

  test.each(FOR_NODE)('choose Node before the first request: %s', async (line, printed) => {
    const refused = await shell(line, environmentOf('only', { INCUS_DIR: join(daemon.dir, 'no-daemon') }));
    expect(refused).toMatchObject({ status: 1, stdout: '', stderr: expect.stringContaining('This command needs Node') });
    const { status, stdout } = await shell(line, environmentOf('only', { INCUS_QUICK: 'on' }));
    expect({ status, times: stdout.split(printed).length - 1 }).toEqual({ status: 0, times: 1 });
  });

  test('print the warnings of a reply', async () => {
    const warn: RequestListener = (_request, reply) =>
      reply.setHeader('X-Incus-Warning', ['gr%C3%BCn%2C%20one, two%1B%0A', '100%']).end('{"type":"sync","metadata":{}}');
    const stderr = 'Warning: grün, one\nWarning: two\\u001b\\n\nWarning: 100%\n';
    expect(await against(warn, 'incus profile delete p1 --quiet')).toEqual({ status: 0, stdout: '', stderr });
  });

  test.each<[string, RequestListener]>([
    ['before its reply', ({ socket }) => socket.destroy()],
    ['during its reply', ({ socket }, reply) => reply.writeHead(200, { 'content-length': 100 }).write('{', () => socket.destroy())],
  ])('name the daemon that closes the connection %s', async (_when, listener) => {
    const { stderr } = await against(listener, 'incus profile show p1');
    expect(stderr).toMatch(/^Error: Lost the connection to the incus daemon \(socket path: DIR\/unix.socket\)/);
  });

  test.each(['only', 'off'])('escape control characters in tables, details and errors, but not in values (INCUS_QUICK=%s)', (mode) => {
    const text = 'one\u001b[2K\r\u009b\u202etwo';
    const run = (...args: string[]): string => {
      const { stdout, stderr } = daemon.incus(args, { client: 'ours', env: { INCUS_QUICK: mode } });
      return stdout + stderr;
    };
    daemon.ok(['create', '--empty', `text-${mode}`, '--description', text, '-c', `user.a=${text}`], { client: 'ours' });
    for (const shown of [run('list', '-c', 'nd'), run('list', '-c', 'd', '-f', 'csv'), run('info', `text-${mode}`), run(`--${text}`)])
      expect(shown).toContain('one\\u001b[2K\\r\\u009b\\u202etwo');
    expect(JSON.parse(run('query', `/1.0/instances/text-${mode}`))).toMatchObject({ description: text });
    expect(run('config', 'get', `text-${mode}`, 'user.a')).toBe(`${text}\n`);
    daemon.ok(['delete', `text-${mode}`], { client: 'ours' });
  });

  test('say that the daemon is gone when it ends after it has accepted a change', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'incus-ts-gone-'));
    const socketPath = join(folder, 'unix.socket');
    const relay = createServer((incoming, outgoing) => {
      const { method, url: path, headers } = incoming;
      if (method !== 'GET') relay.close();
      const passed = request({ socketPath: join(daemon.dir, 'unix.socket'), method, path, headers, agent: false }, (answer) =>
        answer.pipe(outgoing.writeHead(answer.statusCode ?? 500, { ...answer.headers, connection: 'close' })),
      );
      // A pipe would end with an empty write, which fails if the daemon has answered and closed by then.
      void allText(incoming).then((body) => passed.end(body));
    });
    try {
      await once(relay.listen(socketPath), 'listening');
      const env = { ...process.env, INCUS_DIR: folder, INCUS_CONF: join(daemon.dir, 'client-ours'), INCUS_QUICK: 'only' };
      const client = spawn(join(ROOT, 'bin/incus'), ['create', '--empty', 'c3'], { env, stdio: ['ignore', 'ignore', 'pipe'] });
      expect(await allText(client.stderr)).toContain(`The incus daemon doesn't appear to be started (socket path: ${socketPath})`);
    } finally {
      relay.close();
      rmSync(folder, { recursive: true });
    }
  });

  test('name a server that does not answer, and end by Ctrl-C', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'incus-ts-silent-'));
    const silent = createServer().listen(join(folder, 'unix.socket'));
    mkdirSync(join(folder, 'client'));
    writeFileSync(join(folder, 'client/config.yml'), 'remotes: {}\n');
    try {
      await once(silent, 'listening');
      const env = { ...process.env, INCUS_DIR: folder, INCUS_CONF: join(folder, 'client') };
      const client = spawn(join(ROOT, 'bin/incus'), ['list'], { env, stdio: ['ignore', 'ignore', 'pipe'] });
      const [said] = (await once(client.stderr, 'data')) as [Buffer];
      expect(said.toString()).toContain('has not answered for 5 seconds');
      client.kill('SIGINT');
      expect(await once(client, 'exit')).toEqual([null, 'SIGINT']);
    } finally {
      silent.closeAllConnections();
      silent.close();
      rmSync(folder, { recursive: true });
    }
  }, 30_000);
});

const withoutNature = (text: string): string =>
  text
    .replaceAll(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, 'TIME')
    .replaceAll(/(?!2041)\d{4}\/\d\d\/\d\d \d\d:\d\d/g, 'DATE')
    .replaceAll(/[0-9a-f]{8}-[0-9a-f-]{27}/g, 'UUID')
    .replaceAll(/([0-9a-f]{2}:){5}[0-9a-f]{2}/g, 'MAC')
    .replaceAll(/"?pid"?: \d+/gi, 'PID');
