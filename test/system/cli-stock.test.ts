import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { parse } from 'yaml';
import { type CommandResult, type Flavour, stockClient, stockDaemon, TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { describeIf } from '../fixtures/skip.js';
import { Terminal } from '../fixtures/terminal.js';
import { until } from '../fixtures/until.js';

/**
 * Our command line beside the stock one, on one stock daemon: what each prints, on which stream, and how it ends must
 * be the same. Help texts are our own; their place (standard output or error) is not.
 */
const possible = stockClient() !== undefined && stockDaemon() !== undefined && process.geteuid?.() === 0;
const ROOT = join(import.meta.dirname, '../..');
const CLIENTS: readonly Flavour[] = ['stock', 'ours'];

jest.setTimeout(60_000);

let daemon: TestDaemon;
let work: string;
/** Asked before anything is on the server. */
const NOTHING_YET = ['storage list', 'storage list -f json', 'network acl list', 'image list', 'admin recover'];
const ofNothing = new Map<Flavour, CommandResult[]>();

const programOf = (client: Flavour): string => (client === 'ours' ? join(ROOT, 'bin/incus') : stockClient()!);
/** One line as a shell would split it; single quotes keep words together. */
const words = (line: string): string[] => Array.from(line.matchAll(/'([^']*)'|(\S+)/g), ([, kept, word]) => kept ?? word!);

/** What differs by nature: the client's own object names and version, process ids, times and traffic. */
const withoutNature = (text: string, client: Flavour): string =>
  text
    .replaceAll(`-${client}`, '-CC')
    .replace(/^(Client version: )?\d+\.0\.\d+$/m, '$1VERSION')
    .replace(/PID: \d+/g, 'PID: N')
    .replace(/\d{4}\/\d\d\/\d\d \d\d:\d\d \w+/g, 'DATE')
    .replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, 'TIME')
    .replace(/[0-9a-f]{8}-[0-9a-f-]{27}/g, 'UUID')
    // Ours cannot know by which path it was started.
    .replace(/(alias expansion: )\S*\/incus /, '$1incus ')
    // Both point to the log unless the work had ended when they first asked for it: a race of its own.
    .replace(/\nTry `incus info --show-log [^\n]*/, '')
    // Memory and processor time, in columns that are wider than any of them.
    .replace(/\| (\d+\.\d\d[KM]iB|\d+s) +(?=\|)/g, '| N ')
    .replace(/((?:usage|usage_peak|(?:bytes|packets)_(?:received|sent))"?: ?)\d+/g, '$1N')
    .replace(/(Memory|CPU usage|Processes|Bytes|Packets|Free|Used|Average)([^:]*): .*/g, '$1$2: N');

function run(client: Flavour, line: string, env: Record<string, string> = {}, input = ''): CommandResult {
  const result = daemon.incus(words(line.replaceAll('-CC', `-${client}`)), { client, env: { ...env, INCUS_HINTS: '0' }, input });
  // The stock client shows progress even where nobody can see it; that is its mistake, not a format.
  const stdout = result.stdout.replace(/\r[^\n]*\r/g, '').replace(/\r *$/, '');
  return { status: result.status, stdout: withoutNature(stdout, client), stderr: withoutNature(result.stderr, client) };
}

function expectSame(line: string, env: Record<string, string> = {}, input = ''): CommandResult {
  const stock = run('stock', line, env, input);
  const ours = run('ours', line, env, input);
  expect({ line, ...ours }).toEqual({ line, ...stock });
  return ours;
}

async function freePort(): Promise<number> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as AddressInfo;
  await new Promise((resolve) => server.close(resolve));
  return port;
}

describeIf(possible, 'needs root and stock Incus 6.0')('our command line and the stock one', () => {
  beforeAll(async () => {
    work = mkdtempSync(join(tmpdir(), 'incus-ts-cli-'));
    daemon = await TestDaemon.start({ flavour: 'stock', name: 'cli' });
    daemon.ok(['list'], { client: 'ours' }); // the hint of the first run
    for (const client of CLIENTS)
      ofNothing.set(
        client,
        NOTHING_YET.map((line) => run(client, line, {}, 'no\nyes\n')),
      );
    const image = await busyboxImage(work);
    daemon.ok(['storage', 'create', 'default', 'dir'], { client: 'stock' });
    daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default'], { client: 'stock' });
    daemon.ok(['image', 'import', image.metadataPath, '--alias', 'bb'], { client: 'stock' });
    for (const name of ['run', 'off']) daemon.ok(['init', 'bb', name], { client: 'stock' });
    daemon.ok(['start', 'run'], { client: 'stock' });
  }, 120_000);

  afterAll(async () => {
    await daemon.dispose();
    rmSync(work, { recursive: true, force: true });
  }, 120_000);

  test('say the same of a new server', () => {
    expect(ofNothing.get('ours')).toEqual(ofNothing.get('stock'));
    expect(ofNothing.get('ours')?.map(({ status }) => status)).toEqual(NOTHING_YET.map(() => 0));
  });

  describe('say the same', () => {
    test.each([
      'list',
      'ls -c n',
      'list -c nsa4pPbcDdefFlmMNStuU',
      'list -f json',
      'list -f yaml',
      'list -f csv,header -c ns',
      'list -f compact -c nsaP',
      'list -f table,noheader -c n',
      'list --fast',
      'list --all-projects',
      'list --all-projects --fast',
      'list -c volatile.uuid:U:4,n',
      'list -c devices:root.pool:P,user.foo_bar,n',
      'list o -c n',
      'list local:r -c n',
      'list status=running -c n',
      'list type=container,virtual-machine -c n',
      'list v.l.power=RUNN.* -c n',
      'list ^r.*n$ -c n',
      'list run -- -c',
      'info run',
      'info off',
      'info --resources',
      'query /1.0',
      'query /1.0/instances/run',
      'query --raw /1.0/instances',
      'query --raw /1.0/nope',
      'query /1.0/metrics',
      'query -X PATCH -d {"description":"x"} --wait /1.0/instances/off',
      'remote get-default',
      'remote list -c u -f csv',
      'alias list',
      'version',
      '--version',
      '-q list -c n',
      '--project default list -c n',
    ])('incus %s', (line) => {
      if (line === 'query /1.0/metrics' || line === 'query /1.0/instances/run') {
        expect(run('ours', line).status).toBe(0);
        return;
      }
      expect(expectSame(line).status).toBe(0);
    });

    test('incus info, whose secrets the client of 6.0 shows without a flag', () => {
      expect(run('ours', 'info --show-sensitive')).toEqual(run('stock', 'info'));
    });

    test('incus operation list', async () => {
      daemon.ok(['exec', 'run', 'true'], { client: 'stock' });
      // The daemon drops an operation five seconds after its end, which may be between two clients.
      const compareIfSteady = (): boolean => {
        const before = run('stock', 'operation list');
        const ours = run('ours', 'operation list');
        if (run('stock', 'operation list').stdout !== before.stdout) return false;
        expect(ours).toEqual({ ...before, status: 0 });
        return true;
      };
      await until(compareIfSteady, 10_000, 'a list of operations that does not change');
    });
  });

  describe('fail the same', () => {
    test.each([
      'list --nope',
      'list -Z',
      'list -c',
      'list -f xml',
      'list -f csv,foo',
      'list --fast -c n',
      'list -c n,,s',
      'list -c nL',
      'list -c nope.key',
      'list -c volatile.uuid:a:b:c',
      'list nope:',
      'list --project default --all-projects',
      'list --all-projects=maybe',
      'info nope',
      'info --target x',
      'info run --target x',
      'shell nope',
      'publish off --expire 2030-01-01',
      'start nope',
      'start run',
      'stop off',
      'resume run',
      'stop --timeout x run',
      'stop run --console -f',
      'start run off --console',
      'delete nope',
      'delete run',
      'launch nope x',
      'launch bb run',
      'launch bb -c foo x',
      'launch bb x -n nope',
      'launch bb x -s nope',
      'launch bb x -p nope',
      'launch bb x -d root',
      'launch bb x -d eth0,name=e',
      'launch bb x --empty',
      'launch bb x --vm',
      'exec nope -- true',
      'exec run -t -T -- true',
      'exec run --mode interactive -t -- true',
      'exec run --user 4294967296 -- true',
      'exec run -- no-such-program',
      'exec run -- /etc/passwd',
      'console nope --show-log',
      'console run --show-log -t vga',
      'console run -t foo',
      'monitor -f foo',
      'monitor --loglevel debug',
      'operation show nope',
      'operation delete nope',
      'operation foo',
      'query 1.0',
      'query -X FOO /1.0',
      'query /1.0/nope',
      'query -X PUT /1.0/profiles/default',
      'query --project a /1.0',
      'remote switch nope',
      'remote remove local',
      'remote rename local foo',
      'remote add a:b foo',
      'remote add local foo',
      'remote add x http://bar',
      'remote add x y --protocol=nope',
      'remote add x unix:///nope/unix.socket',
      'webui',
      'manpage -f txt .',
    ])('incus %s', (line) => {
      expect(expectSame(line).status).not.toBe(0);
    });

    test('a mistyped command', () => {
      expect(expectSame('lst').stderr).toContain('Did you mean this?\n\tlist\n');
    });

    test('nobody there', () => {
      const env = { INCUS_DIR: join(work, 'nobody') };
      expect(expectSame('list', env).stderr).toContain("The incus daemon doesn't appear to be started");
      expectSame('version', env);
    });
  });

  test('have the same commands, with the same flags', () => {
    interface Option {
      readonly name: string;
      readonly shorthand?: string;
      readonly default_value?: string;
    }
    interface Page {
      readonly options?: readonly Option[];
    }
    const [stock, ours] = CLIENTS.map((client) => {
      const folder = mkdtempSync(join(work, 'pages-'));
      daemon.ok(['manpage', '--all', '--format', 'yaml', folder], { client });
      const flags = (name: string): Option[] => {
        const { options = [] } = parse(readFileSync(join(folder, name), 'utf8')) as Page;
        return options.map(({ name: flag, shorthand, default_value }) => ({
          ...{ name: flag, shorthand },
          // From 7.0 on, the first can be repeated, and the second takes the name of a log.
          default_value: flag === 'environment-file' || (flag === 'show-log' && name === 'incus_info.yaml') ? undefined : default_value,
        })) as Option[];
      };
      return new Map(readdirSync(folder).map((name) => [name, flags(name).sort((a, b) => (a.name < b.name ? -1 : 1))]));
    });
    expect(stock!.size).toBeGreaterThan(300);
    // Ours may have more, but nothing else in its place.
    for (const [page, flags] of stock!) {
      const same = ours!.get(page)?.flatMap((flag) => {
        const theirs = flags.find(({ name }) => name === flag.name);
        // 7.0 gave some flags a short form.
        return theirs === undefined ? [] : [{ ...flag, shorthand: theirs.shorthand && flag.shorthand }];
      });
      expect({ page, flags: same }).toEqual({ page, flags });
    }
  });

  test('complete the same', () => {
    const lines = [
      'sto',
      'storage vol',
      'start ',
      'start of',
      'start local:',
      'start lo',
      'storage volume show default con',
      'profile show ',
      'list --fa',
    ];
    for (const line of lines) {
      const [stock, ours] = CLIENTS.map((client) =>
        daemon
          .incus(['__complete', ...line.split(' ')], { client })
          .stdout.split('\n')
          .sort(),
      );
      expect({ line, ours }).toEqual({ line, ours: stock });
    }
  });

  test('bash completes words with colons, equal signs and files', async () => {
    const script = join(work, 'completion.bash');
    writeFileSync(script, daemon.ok(['completion', 'bash'], { client: 'ours' }));
    const env = {
      ...process.env,
      PATH: `${join(ROOT, 'bin')}:${process.env['PATH']!}`,
      INCUS_DIR: daemon.dir,
      INCUS_CONF: join(daemon.dir, 'client-ours'),
    };
    const shell = new Terminal('bash', ['--norc', '--noprofile'], { columns: 100, rows: 30, env });
    try {
      shell.type(`PS1='no''w: '; source ${script}\r`);
      await shell.expect('now: ');
      // Each line begins anew, with what the keys before it left.
      for (const [typed, completed] of [
        ['incus star\t', 'incus start '],
        ['of\t', 'off '],
        ['local:r\t', 'local:run '],
        ['\x15incus config set off limits.memory.h\t', 'limits.memory.hugepages='],
        ['\x15incus list --format=j\t', '--format=json '],
        [`\x15incus file push ${script.slice(0, -3)}\t`, `${script} `],
      ] as const) {
        shell.type(typed);
        await shell.expect(completed);
      }
      shell.type('\x15exit\r');
      expect(await shell.exitCode()).toBe(0);
    } finally {
      shell.kill();
    }
  });

  test.each(['exec', 'start'])('"incus %s" without its arguments shows the help, and ours fails', (line) => {
    for (const client of CLIENTS) {
      const result = run(client, line);
      expect(result.status).toBe(client === 'ours' ? 1 : 0);
      expect(result.stdout + result.stderr).toContain('Usage:\n  incus');
    }
  });

  test.each([
    ['rename a', 1, 'stdout'],
    ['operation', 0, 'stderr'],
    ['list --help', 0, 'stdout'],
    ['help launch', 0, 'stdout'],
    ['', 0, 'stdout'],
  ] as const)('help for "incus %s" ends with %d, on %s', (line, status, stream) => {
    for (const client of CLIENTS) {
      const result = run(client, line);
      expect(result.status).toBe(status);
      expect(result[stream]).toContain('Usage:\n  incus');
    }
  });

  describe('do the same', () => {
    test('an instance from launch to delete', () => {
      const steps = [
        'launch bb life-CC -c user.a=b -d root,size=1GiB --description d -e',
        'list life-CC -c nstdP,user.a -f csv',
        'pause life-CC',
        'list life-CC -c s -f csv',
        'start life-CC',
        'restart -f life-CC',
        'exec life-CC -- hostname',
        'query -X PATCH -d {"ephemeral":false} --wait /1.0/instances/life-CC',
        'stop -f life-CC',
        'rename life-CC moved-CC',
        'rename local:moved-CC life-CC',
        'init bb life-CC',
        'delete life-CC',
        'delete life-CC',
      ];
      const [stock, ours] = CLIENTS.map((client) => steps.map((step) => ({ step, ...run(client, step) })));
      expect(ours).toEqual(stock);
      expect(ours!.map(({ status }) => status)).toEqual([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 1]);
    });

    test('an instance described on standard input', () => {
      const input =
        'config:\n  user.n: 5\n  user.b: true\ndescription: from a file\nprofiles: [default]\ndevices:\n  root: {type: disk, path: /, pool: default}\n';
      for (const client of CLIENTS) expect(run(client, 'create bb in-CC -c user.c=d', {}, input).status).toBe(0);
      const [stock, ours] = CLIENTS.map((client) => run(client, 'list in-CC -f yaml -c n').stdout.replace(/volatile.*/g, ''));
      expect(ours).toBe(stock);
      expect(ours).toContain('user.n: "5"');
      for (const client of CLIENTS) run(client, 'delete in-CC');
      expectSame('create bb bad-CC', {}, 'config: [a]\n');
    });

    test('several at once, one of them wrong', () => {
      for (const client of CLIENTS) run(client, 'init bb many-CC');
      const [stock, ours] = CLIENTS.map((client) => run(client, 'start many-CC nope-CC'));
      const sorted = ({ stderr }: CommandResult): string => stderr.split('\n').sort().join('\n');
      expect(sorted(ours!)).toBe(sorted(stock!));
      expect(ours!.status).toBe(1);
      for (const client of CLIENTS) run(client, 'delete -f many-CC');
    });

    test('interactive deletion asks', () => {
      for (const client of CLIENTS) run(client, 'init bb ask-CC');
      expectSame('delete -i ask-CC', {}, 'no\n');
      expectSame('delete -i ask-CC', {}, 'yes\n');
      expectSame('info ask-CC');
    });

    test('remotes and aliases end up in the same file', () => {
      const steps = [
        `remote add sock ${join(daemon.dir, 'unix.socket')}`,
        `remote add sock2 unix://${join(daemon.dir, 'unix.socket')} --project default`,
        'remote add img https://images.example --protocol=simplestreams',
        'remote list',
        'remote list -f yaml',
        'remote list -f json',
        'list sock:run -c n',
        'remote rename sock2 sock3',
        'remote switch sock3',
        'list -c n',
        'remote remove sock3',
        'remote switch local',
        'remote remove sock3',
        'remote set-url img https://other.example',
        'alias add ll "list -c n"',
        'alias add me version',
        'alias add me version',
        'alias rename me you',
        'alias list -f csv',
        'll',
        'you',
        'remote remove sock',
        'alias remove you',
      ];
      const [stock, ours] = CLIENTS.map((client) => steps.map((step) => ({ step, ...run(client, step.replace(/"/g, "'")) })));
      expect(ours).toEqual(stock);
      const [theirFile, ourFile] = CLIENTS.map((client) => readFileSync(join(daemon.dir, `client-${client}`, 'config.yml'), 'utf8'));
      expect(ourFile).toBe(theirFile);
      for (const client of CLIENTS) for (const step of ['alias remove ll', 'remote remove img']) run(client, step);
    });

    test('the environment', () => {
      for (const client of CLIENTS) run(client, `remote add env ${join(daemon.dir, 'unix.socket')}`);
      expectSame('list -c n', { INCUS_REMOTE: 'env' });
      expectSame('list -c n', { INCUS_REMOTE: 'absent' });
      // The stock client prints an empty list.
      expect(run('ours', 'list -c n', { INCUS_PROJECT: 'nope' })).toEqual({
        status: 1,
        stdout: '',
        stderr: 'Error: Project "nope" not found\n',
      });
      expectSame('list -c n', { INCUS_SOCKET: join(daemon.dir, 'unix.socket'), INCUS_DIR: '/nowhere' });
      for (const client of CLIENTS) run(client, 'remote remove env');
    });

    test('a first run', () => {
      for (const line of ['list -c n', '--force-local list -c n', 'version', 'launch nope first-CC']) {
        const results = CLIENTS.map((client) => run(client, line, { INCUS_CONF: mkdtempSync(join(work, 'first-')) }));
        expect(results[1]).toEqual(results[0]);
      }
    });
  });

  describe('over TLS', () => {
    test('a token makes a remote, with a pinned certificate', async () => {
      const address = `127.0.0.1:${await freePort()}`;
      daemon.ok(['config', 'set', 'core.https_address', address], { client: 'stock' });
      for (const client of CLIENTS) {
        const token = daemon.ok(['config', 'trust', 'add', `t-${client}`, '-q'], { client: 'stock' }).trim();
        expect(run(client, `remote add tls ${token}`).status).toBe(0);
        expect(run(client, 'list tls: -c n -f csv').stdout).toBe('off\nrun\n');
        expect(run(client, 'exec tls:run -- cat', {}, 'through').stdout).toBe('through');
        const pinned = readFileSync(join(daemon.dir, `client-${client}`, 'servercerts', 'tls.crt'), 'utf8');
        const own = readFileSync(join(daemon.dir, `client-${client}`, 'client.crt'));
        writeFileSync(join(daemon.dir, `client-${client}`, 'servercerts', 'tls.crt'), own);
        expect(run(client, 'list tls:')).toMatchObject({
          status: 1,
          stderr: expect.stringContaining('x509: certificate signed by unknown authority'),
        });
        writeFileSync(join(daemon.dir, `client-${client}`, 'servercerts', 'tls.crt'), pinned);
      }
      expectSame(`remote add other ${address} --accept-certificate`);
      expectSame(`remote add other ${address}`, {}, 'n\n');
      expectSame(`remote add other ${address} --token bad --accept-certificate`);
      for (const client of CLIENTS) run(client, 'remote remove tls');
      daemon.ok(['config', 'unset', 'core.https_address'], { client: 'stock' });
    });
  });

  describe('exec', () => {
    test.each([
      ["exec run -- sh -c 'echo out; echo err >&2; exit 3'", 3],
      ["exec run -- sh -c 'kill -9 $$'", 137],
      ["exec run --user 1000 --group 1000 --cwd /tmp --env A=b=c -- sh -c 'id -u; id -g; pwd; echo $A'", 0],
      ['exec run -n -- cat', 0],
      ['exec run -T -- tty', 1],
      ['exec run cat -- -', 0],
      ['shell run', 1], // its image has no su that works
    ])('incus %s', (line, status) => {
      expect(expectSame(line, {}, 'some input\n').status).toBe(status);
    });

    test('large streams pass whole, in both directions at once', () => {
      const bytes = Buffer.alloc(8 * 1024 * 1024, 'x').toString();
      expect(run('ours', 'exec run -- cat', {}, bytes).stdout.length).toBe(bytes.length);
    });
  });

  describe.each(CLIENTS)('in a terminal, the %s client', (client) => {
    let terminal: Terminal;
    const open = (line: string): Terminal =>
      new Terminal('sh', ['-c', `stty -g; ${programOf(client)} ${line}; code=$?; echo; stty -g; exit $code`], {
        columns: 100,
        rows: 30,
        env: { ...process.env, INCUS_DIR: daemon.dir, INCUS_CONF: join(daemon.dir, `client-${client}`) },
      });
    /** What `stty -g` said before and after the program. `echo` parts the second from a reset sequence (ESC c) of the program. */
    const modes = (): string[] => {
      const found = terminal.output.match(/[0-9a-f]+(:[0-9a-f]+){30,}/g) ?? [];
      if (found.length !== 2) throw new Error(`The modes were not said twice: ${JSON.stringify(terminal.output)}`);
      return found;
    };

    test('a shell knows size and kind of the terminal, and its changes', async () => {
      terminal = open('exec run -- sh');
      await terminal.expect('# ');
      terminal.type('stty size; echo term=$TERM; test -t 0 && test -t 1 && echo terminal\r');
      await terminal.expect('30 100\r\nterm=vt100\r\nterminal\r\n');
      terminal.resize(120, 40);
      terminal.type('until test "$(stty size)" = "40 120"; do sleep 0.1; done; echo resi""zed\r');
      await terminal.expect('resized\r\n');
      terminal.type('exit 5\r');
      expect(await terminal.exitCode()).toBe(5);
      const [before, after] = modes();
      expect(after).toBe(before);
    });

    test('keys go through as they are, output is not changed', async () => {
      terminal = open("exec run -- sh -c 'stty raw -echo; printf ready; dd bs=1 count=4 2>/dev/null | od -An -tx1; printf a\\\\nb'");
      await terminal.expect('ready');
      terminal.type('\x03\x1a\r\x7f');
      expect(await terminal.exitCode()).toBe(0);
      expect(terminal.output).toContain(' 03 1a 0d 7f\na\nb');
    });

    test('the interrupt key and signals reach the command', async () => {
      terminal = open(`exec run -- sh -c 'trap "echo got-int; exit 9" INT; echo rea""dy; while :; do sleep 0.1; done'`);
      await terminal.expect('ready');
      terminal.type('\x03');
      await terminal.expect('got-int');
      expect(await terminal.exitCode()).toBe(9);
      // Without a terminal in the container it is the client that gets the signal, and passes it on.
      terminal = open(`exec run -T -- sh -c 'trap "echo got-int; exit 9" INT; echo rea""dy; while :; do sleep 0.1; done'`);
      await terminal.expect('ready');
      terminal.type('\x03');
      await terminal.expect('got-int');
    });

    test('a failed start leaves the terminal as it was', async () => {
      terminal = open('exec run -- no-such-program');
      expect(await terminal.exitCode()).toBe(127);
      expect(terminal.output).toContain('Error: Command not found');
      const [before, after] = modes();
      expect(after).toBe(before);
    });

    test('the console is attached, and left by ctrl-a q', async () => {
      terminal = open('console run --force');
      await terminal.expect('To detach from the console, press: <ctrl>+a q\n\r');
      const isAttached = (): boolean => {
        // The client says so before the stock daemon has attached it, and what comes meanwhile is in the log only.
        run(client, "exec run -- sh -c 'echo from-the-instance >/dev/console'");
        return terminal.output.includes('from-the-instance');
      };
      await until(isAttached, 15_000, 'the console to be attached');
      terminal.type('to-the-instance\r');
      await terminal.expect('to-the-instance'); // the echo of the instance's own terminal
      // A reset sequence may stand before it: daemons write one when a console is left.
      expect(run(client, 'exec run -n -- head -n 1 /dev/console').stdout).toMatch(/to-the-instance\n$/);
      terminal.type('\x01');
      run(client, 'version'); // the stock client sees the two keys only when they come one by one
      terminal.type('q');
      expect(await terminal.exitCode()).toBe(0);
      const [before, after] = modes();
      expect(after).toBe(before);
      const log = run(client, 'console run --show-log');
      expect(log.stdout).toContain('from-the-instance');
    });

    test('monitor shows what happens', async () => {
      terminal = open('monitor --type=lifecycle --pretty');
      await until(
        () => {
          daemon.ok(['query', '-X', 'PATCH', '-d', '{"description":"m"}', '--wait', '/1.0/profiles/default'], { client: 'stock' });
          return terminal.output.includes('Action: profile-updated, Source: /1.0/profiles/default');
        },
        15_000,
        'the event',
      );
      terminal.kill();
    });
  });
});
