/** A mistake fails and names the way forward, and an edit takes effect or is refused. The daemon has fake drivers. */
import { isDeepStrictEqual } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { parse, stringify } from 'yaml';
import { shellWords } from '@incus/base/shell-words.js';
import type { Command } from '../../apps/incus/src/cli/command.js';
import { COMMANDS } from '../../apps/incus/src/commands/tree.js';
import { usageWords } from '../../apps/incus/src/completion/usage-words.js';
import { COMMAND_HABITS } from '../../apps/incus/src/program/hints/habits.js';
import { KINDS as REMEDY_KINDS, Subject } from '../../apps/incusd/src/core/http/remedies/subject.js';
import { ClientInProcess } from '../fixtures/client-in-process.js';
import { problemOf } from '../fixtures/command-problem.js';
import type { CommandResult } from '../fixtures/daemon.js';
import type { DaemonSlice } from '../fixtures/daemon-slice.js';
import type { Fields } from '../fixtures/written-objects.js';
import { KINDS, sendTo, startWrittenWorld } from '../fixtures/written-world.js';
import { Seeded } from '../simulation/seeded.js';

let slice: DaemonSlice;
let client: ClientInProcess;

const incus = (line: string, input?: string): Promise<CommandResult> => client.run(shellWords(line) ?? [], input);

async function ok(line: string): Promise<string> {
  const { status, stdout, stderr } = await incus(line);
  if (status !== 0) throw new Error(`incus ${line}: ${stderr}`);
  return stdout;
}

beforeAll(async () => {
  slice = await startWrittenWorld();
  client = new ClientInProcess(slice.dir);
  await ok(`remote add far unix:${slice.dir}/unix.socket`);
  await ok('project create shop -c restricted=true -c limits.memory=2GiB');
  await ok('create --empty till -s pool -c limits.memory=1536MiB --project shop');
  await ok('create --empty safe -c security.protection.delete=true');
  await ok('copy kept web');
  await ok('snapshot create web s');
  await ok('start web');
});
afterAll(() => {
  client.dispose();
  return slice.dispose();
});

test.each([
  ['ps', 'Try: incus list'],
  ['container start web', 'Try: incus start web'],
  ['netwrok list', '\tnetwork'],
  ['network lsit', 'Try: incus network list'],
  ['project use shop', 'Try: incus project switch'],
  ['snapshot web before', 'incus snapshot create web before'],
  ['help config nope', 'Its commands are device, edit'],
  ['list --fromat json', 'Did you mean --format?'],
  ['list -o json', 'Did you mean --format?'],
  ['list images:', 'Name the image first: incus launch'],
  ['list -f xml', 'csv|json'],
  ['launch x y --memory 2G', '--config limits.memory=2GiB'],
  ['launch ubuntu:24.04 y', 'incus image list images: ubuntu'],
  ['launch nope y', 'List the images: incus image list'],
  ["exec web ls -la 'a b'", "incus exec web -- ls -la 'a b'"],
  ['run image ls -l', 'incus run image -- ls -l'],
  ['run --rm image', 'Leave out --rm'],
  ['run --memory 2G image', '--config limits.memory=2GiB'],
  ['exec -it web sh', 'Leave out -i'],
  ['stop web --timeout 5s', '--timeout takes a whole number'],
  ['file push a web:/tmp/', 'without a colon: web/tmp/'],
  ['import absent.tar', 'Check the path'],
  ['apply compose.yaml', 'incus apply -f compose.yaml'],
  ['rename web', 'Usage: incus rename'],
  ['config set web limits.cpu = 2', 'KEY=VALUE'],
  ['config set web limits.memroy=1GiB', 'Did you mean limits.memory?'],
  ['config set web limits.ram=1GiB', 'limits.memory'],
  ['backup create web', 'Example: incus backup create offsite web'],
  ['config set web limits.memory=2G', 'such as 512MiB'],
  ['config set limits.cpu=2', 'incus config set INSTANCE limits.cpu=VALUE'],
  ['config device set web root size=5GiB', 'incus config device override web root'],
  ['config device add kept d disk sorce=/srv path=/srv', 'Did you mean source?'],
  ['config device add kept d folder', 'Use one of these types:'],
  ['config device add kept d nic network=nope', 'incus network list'],
  ['network set br ipv4.adress=none', 'Did you mean ipv4.address?'],
  ['create --empty my_web', 'such as my-web'],
  ['create --empty web', 'Choose a different name'],
  ['create --empty y --no-profiles', 'repeat the command with --storage POOL'],
  ['create --empty y --target nope', 'incus cluster list'],
  ['storage volume create data pool', 'incus storage list'],
  ['storage volume show pool nope', 'incus storage volume list pool'],
  ['storage delete pool', 'See what uses it: incus storage show pool'],
  ['snapshot restore web nope', 'incus snapshot list web'],
  ['delete web/s', 'For a snapshot: incus snapshot delete web s'],
  ['storage create y zsf', 'Use one of these drivers:'],
  ['monitor --type nope', 'use one of lifecycle'],
  ['profile unset a devices --property', 'with "edit"'],
  ['rename web y', 'Stop the instance: incus stop web'],
  ['delete safe', 'incus config set safe security.protection.delete=false'],
  ['start till', 'repeat the command with --project shop'],
  ['exec far:till --project shop -- true', 'INCUS_REMOTE=far incus start till --project shop'],
  ['config unset far:web user.absent', 'INCUS_REMOTE=far incus config show INSTANCE'],
  ['config device get far:web absent path', 'See its devices: incus config show far:web'],
  ['operation list --all --before noon', '2026-05-01T12:00'],
  ['exec kept --project default -- true', 'incus --project default start kept'],
  ['create --empty y -s pool --project shop', 'repeat the command with --config limits.memory=1GiB'],
  ['create --empty y -s pool --project shop -c limits.memory=1GiB', 'limits.memory (1.5GiB of 2GiB in use)'],
  ['snapshot create till --project shop', 'incus project set shop restricted.snapshots=allow'],
])('incus %s names the way forward', async (line, hint) => {
  expect(await incus(line)).toMatchObject({ status: 1, stderr: expect.stringContaining(hint) });
});

test('the commands of a report reach its remote, and the project of each object', async () => {
  await ok(`remote add switched unix:${slice.dir}/unix.socket`);
  await ok('project switch switched:shop');
  expect(await ok('protection list switched:')).toMatch(/INCUS_REMOTE=switched incus config set till .* --project shop/);
  expect(await ok('protection list switched: --all-projects')).toContain('INCUS_REMOTE=switched incus --project default config set ');
});

test('an error in a plan keeps its remedy', async () => {
  const { stderr } = await incus('apply -f -', '{ kind: profile, name: y, config: { limits.memroy: 1GiB } }');
  expect(stderr).toContain('Did you mean limits.memory?');
});

test('the commands of habits and remedies exist', async () => {
  const lists = REMEDY_KINDS.map((kind) => new Subject([], 'shop', 'two').list(kind).command ?? '');
  for (const command of [...COMMAND_HABITS.map(([, ours]) => `incus ${ours}`), ...lists])
    expect({ command, problem: await problemOf(command) }).toEqual({ command });
});

function wrongUses(command: Command, path: string): string[] {
  // It hands its words to the daemon's program.
  if (path === 'admin cluster') return [];
  if (command.run === undefined) return [`${path} stray`, ...command.commands.flatMap((one) => wrongUses(one, `${path} ${one.name}`))];
  const words = usageWords(command.usage);
  const isOpen = words.some(({ repeats }) => repeats) || command.usage.includes('command line');
  return [
    `${path} --stray`,
    ...(words.every(({ isOptional }) => isOptional) ? [] : [path]),
    ...(isOpen ? [] : [path + ' stray'.repeat(words.length + 2)]),
    ...(command.usage === '[<remote>:]' ? [`${path} stray`] : []),
  ];
}

test.each(COMMANDS.map((entry) => [entry.name, entry] as const))('each wrong use of incus %s fails with a hint', async (name, entry) => {
  const refusal = /^Error: .*(unknown (flag|command)|arg|remote|Filtering|with -f|alone)/;
  const accepted = [];
  for (const line of wrongUses(await entry.load(), name)) {
    const { status, stderr } = await incus(line);
    if (status === 0 || !refusal.test(stderr) || !/\n {2}\w|incus \w|colon/.test(stderr)) accepted.push(`${line}: ${stderr}`);
  }
  expect(accepted).toEqual([]);
});

test('the stack commands lead to apply for a stack without a Compose file', async () => {
  expect(await incus('apply -f - --stack base', 'kind: profile\nname: applied\n')).toMatchObject({ status: 0 });
  expect((await incus('stack list')).stderr).toContain('incus apply');
  for (const verb of ['show', 'stop']) expect((await incus(`stack ${verb} base`)).stderr).toContain('incus apply -f FILE --stack base');
});

describe('edit', () => {
  /** They change by themselves, so a saved file has older values. */
  const STATE = /^((created|last_used|uploaded)_at|used_by|status_code|message|size|locations|cached|database|url|managed)$/;

  function otherValue(field: string, value: unknown): unknown {
    if (typeof value === 'boolean') return !value;
    if (typeof value === 'number') return value + 1;
    if (Array.isArray(value)) return value.length === 0 ? ['other'] : [];
    if (field.endsWith('_at')) return '2097-01-01T00:00:00Z';
    if (typeof value === 'string') return field === 'architecture' ? 'i686' : 'other';
    return { ...(value as Fields), ...(field.endsWith('devices') ? { other: { type: 'none' } } : { 'user.other': 'x' }) };
  }

  test.each(Object.entries(KINDS).filter(([, kind]) => kind.command !== null))(
    'drops no field of /1.0%s silently',
    async (_route, kind) => {
      if (kind.creation !== undefined)
        await sendTo(slice, 'POST', kind.creation[0], { ...kind.creation[1], ...kind.fields(new Seeded(1)) });
      const [show = '', edit = ''] = ['show', 'edit'].map((verb) => kind.command?.replace('VERB', verb));
      expect(await incus(edit, await ok(show))).toMatchObject({ status: 0, stderr: '' });
      const shown = async (): Promise<Fields> => parse(await ok(show)) as Fields;
      const dropped = [];
      for (const field of Object.keys(await shown()).filter((one) => !STATE.test(one))) {
        const before = await shown();
        const { status, stderr } = await incus(edit, stringify({ ...before, [field]: otherValue(field, before[field]) }));
        const isWarned = stderr.includes(`"${field}" is read-only`);
        if (status === 0 && !isWarned && isDeepStrictEqual((await shown())[field], before[field])) dropped.push(field);
      }
      expect(dropped).toEqual([]);
    },
  );

  test.each(['show', 'snapshot show'])('takes what "storage volume %s" prints of the snapshot of a container', async (show) => {
    const text = await ok(`storage volume ${show} pool container/web/s`);
    expect(await incus('storage volume edit pool container/web/s', text)).toMatchObject({ status: 0, stderr: '' });
  });

  test('refuses a changed key of a snapshot', async () => {
    const shown = parse(await ok('config show web/s')) as Fields;
    const edited = await incus('config edit web/s', stringify({ ...shown, config: { 'user.note': 'new' } }));
    expect(edited).toMatchObject({ status: 1, stderr: expect.stringContaining('"config" is read-only') });
  });

  test('copies a different object, also twice', async () => {
    await ok('profile set a user.copied=yes');
    const text = await ok('profile show a');
    for (let round = 0; round < 2; round++) expect((await incus('profile edit z', text)).status).toBe(0);
    expect(await ok('profile get z user.copied')).toBe('yes\n');
  });

  test('takes a template with a different name, also twice', async () => {
    const text = stringify({ name: 'template', config: { 'user.a': 'b' }, description: '', devices: {}, used_by: [] });
    for (let round = 0; round < 2; round++) expect((await incus('profile edit z', text)).status).toBe(0);
  });

  test('refuses to take a member out of its only group', async () => {
    expect(await incus('cluster group edit default', 'members: []')).toMatchObject({
      status: 1,
      stderr: expect.stringContaining('only group'),
    });
  });
});

test('a host is shown by the wildcard route that serves it', async () => {
  await ok('route add safe *.apps.localhost');
  expect(parse(await ok('route show one.apps.localhost'))).toMatchObject({ name: '*.apps.localhost' });
  await ok('route remove safe *.apps.localhost');
});

test.each([
  ['profile create', 'profile delete', 'profile list'],
  ['project create', 'project delete', 'project list'],
])('after "%s", "%s" deletes the names that exist and reports the others', async (create, remove, list) => {
  for (const name of ['gone1', 'gone2']) await ok(`${create} ${name}`);
  expect((await incus(`${remove} gone1 nowhere:gone2`)).status).toBe(1);
  expect(await ok(list)).toContain('gone1');
  const { status, stderr } = await incus(`${remove} absent1 gone1 absent2 far:gone2`);
  expect({ status, stderr }).toEqual({ status: 1, stderr: expect.stringMatching(/^Error: absent1: .*not found.*\nabsent2: .*not found/) });
  expect(await ok(list)).not.toContain('gone');
});

test('delete removes no instance if one is missing, and continues after one that refuses', async () => {
  await ok('create --empty gone1');
  const { status, stderr } = await incus('delete absent1 gone1 absent2');
  expect({ status, stderr }).toEqual({ status: 1, stderr: expect.stringMatching(/^Error: absent1: .*not found.*\nabsent2: .*not found/) });
  expect(await ok('list')).toContain('gone1');
  expect(await incus('delete web far:gone1')).toMatchObject({ status: 1, stderr: expect.stringContaining('currently running') });
  expect(await ok('list')).not.toContain('gone1');
});

test.each([
  ['create --empty', 'delete --interactive', 'list'],
  ['project create', 'project delete --force', 'project list'],
])('after "%s", a declined confirmation ends "%s"', async (create, remove, list) => {
  for (const name of ['asked1', 'asked2', 'asked3']) await ok(`${create} ${name}`);
  const result = await incus(`${remove} asked1 asked2 asked3`, 'yes\nno\nyes\n');
  expect(result).toMatchObject({ status: 1, stderr: expect.stringContaining('User aborted') });
  expect((await ok(`${list} -f csv -c n`)).match(/asked\d/g)).toEqual(['asked2', 'asked3']);
  expect((await incus(`${remove} asked2 asked3`, 'yes\nyes\n')).status).toBe(0);
});

test('a second value from standard input is empty, with a warning', async () => {
  const result = await incus('config set safe user.first=- user.second=-', 'text');
  expect(result).toMatchObject({ status: 0, stderr: expect.stringContaining('Warning: The value of user.second is empty') });
  expect(await ok('config get safe user.first')).toBe('text\n');
  expect(await ok('config get safe user.second')).toBe('\n');
});

test('unset-property removes a property whose name contains an equals sign', async () => {
  const image = (await ok('image list -f csv -c f')).trim();
  await ok(`query -X PATCH /1.0/images/${image} -d '{"properties": {"a=1": "b=2"}}'`);
  expect(await ok(`image show ${image}`)).toContain('a=1');
  await ok(`image unset-property ${image} a=1`);
  expect(await ok(`image show ${image}`)).not.toContain('a=1');
});

test('attach --create with a relative path gives a VM a file system volume', async () => {
  await ok('create --empty --vm mounting');
  await ok('storage volume attach pool made mounting srv --create');
  expect(await ok('config device get mounting made path')).toBe('srv\n');
  expect(await ok('storage volume show pool made')).toContain('content_type: filesystem');
  await ok('delete mounting');
  await ok('storage volume delete pool made');
});

test('unset changes nothing if one of its keys is wrong', async () => {
  await ok('config set safe user.a=1 user.b=2');
  for (const wrong of ['user.absent', 'user.b=2']) expect((await incus(`config unset safe user.a ${wrong}`)).status).toBe(1);
  expect(await ok('config get safe user.a')).toBe('1\n');
});

test('the forms of Incus 6.0 keep their meaning', async () => {
  const image = (await ok('image list -f csv -c f')).trim();
  await ok(`image set-property ${image} note -`);
  expect(await ok(`image get-property ${image} note`)).toBe('-\n');
  await ok('config set safe user.pair a=b');
  expect(await ok('config get safe user.pair')).toBe('a=b\n');
  expect(await ok('storage volume snapshot show pool data/kept')).toBe(await ok('storage volume snapshot show pool data kept'));
  expect((await incus('warning delete absent --all')).stderr).toContain('not found');
});

test('a copy keeps the subdirectory of a dependent disk', async () => {
  await ok('storage volume create pool store');
  await ok('create --empty shelf');
  await ok('config device add shelf data disk pool=pool source=store/db path=/data dependent=true');
  await ok('copy shelf second');
  expect(await ok('config device get second data source')).toBe('second-data/db\n');
  expect((await incus('copy shelf third --device data,source=store/db')).stderr).toContain('--device data,source=NAME/db');
});

test('admin sql lists the tables of a remote', async () => {
  expect((await ok('admin sql far:global .tables')).split('\n')).toContain('instances');
});

test('a fork takes --lifetime, as a launch does', async () => {
  await ok('fork safe brief --lifetime 1h --no-start');
  expect(await ok('config get brief lifetime.duration')).toBe('1h\n');
});

test('a route takes a pasted URL, and says what it still needs', async () => {
  const { stdout, stderr } = await incus('route add far:safe https://Bücher.localhost:3000/shop/');
  expect(stdout).toBe('https://xn--bcher-kva.localhost/shop -> safe:3000\n');
  expect(stderr).toMatch(/The proxy is off.*\n.*INCUS_REMOTE=far incus config set ingress.address/);
  expect(await ok('info safe')).toContain('https://xn--bcher-kva.localhost/shop: port 3000, FAILED');
  expect(await ok('route list -f csv -c nbs')).toBe('xn--bcher-kva.localhost/shop,safe:3000,FAILED\n');
  expect(parse(await ok('route show https://bücher.localhost/shop'))).toMatchObject({ checks: { dns: { status: 'ok' } } });
  expect(await ok('__complete route remove safe x')).toContain('xn--bcher-kva.localhost/shop');
  expect((await incus('route remove safe bücher.localhost')).stderr).toContain('It has xn--bcher-kva.localhost/shop');
  await ok('route remove safe bücher.localhost/shop');
  expect(await ok('route list -f csv')).toBe('');
});
