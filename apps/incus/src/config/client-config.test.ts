import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import {
  chmodSync,
  chownSync,
  lstatSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { parseYaml } from '@incus/base/yaml-document.js';
import { textsOf } from '@incus/base/yaml-node.js';
import { testIf } from '../../../../test/fixtures/skip.js';
import { ClientConfig, configDir, newRemote } from './client-config.js';
import { readPlainYaml } from './plain-yaml.js';

let dir: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'incus-cli-config-'));
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

const load = (env: Record<string, string> = {}): Promise<ClientConfig> =>
  ClientConfig.load({ INCUS_CONF: dir, INCUS_GLOBAL_CONF: join(dir, 'global'), ...env });

test('it is in the home folder, which Windows does not name in HOME', () => {
  expect(configDir({ HOME: dir })).toBe(join(dir, '.config/incus'));
  expect(configDir({})).toBe(join(userInfo().homedir, '.config/incus'));
  expect(configDir({ HOME: join(dir, 'none') })).toBe(join(userInfo().homedir, '.config/incus'));
});

describe('config.yml', () => {
  test('without a file there are the two built-in remotes', async () => {
    const config = await load();
    expect([...config.remotes.keys()].sort()).toEqual(['images', 'local']);
    expect(config.defaultRemote).toBe('local');
  });

  test('what the stock client wrote comes back unchanged', async () => {
    const text = `default-remote: r1
remotes:
  images:
    addr: https://images.linuxcontainers.org
    protocol: simplestreams
    public: true
  local:
    addr: unix://
    protocol: incus
    public: false
  r1:
    addr: https://10.0.0.1:8443
    auth_type: tls
    project: p1
    protocol: incus
    public: false
aliases:
  ps: exec @ARGS@ -- ps
  x: "yes"
`;
    writeFileSync(join(dir, 'config.yml'), text);
    const config = await load();
    expect(config.remotes.get('r1')).toMatchObject({ addr: 'https://10.0.0.1:8443', authType: 'tls', project: 'p1' });
    // The built-in remote has no authentication type of its own.
    config.save();
    expect(readFileSync(join(dir, 'config.yml'), 'utf8')).toBe(text);
  });

  test('anything YAML can say is understood', async () => {
    writeFileSync(
      join(dir, 'config.yml'),
      'remotes: {"r2": {addr: "https://x\\u003a1", public: true}}\naliases:\n  a: >-\n    list\n    -c n\n',
    );
    const config = await load();
    expect(config.remotes.get('r2')).toMatchObject({ addr: 'https://x:1', public: true, protocol: 'incus', authType: '' });
    expect(config.aliases.get('a')).toBe('list -c n');
  });

  test('nonsense is reported', async () => {
    writeFileSync(join(dir, 'config.yml'), 'remotes: [\n');
    await expect(load()).rejects.toThrow('Unable to decode the configuration');
  });

  test('the environment names the default remote', async () => {
    expect((await load({ INCUS_REMOTE: 'r9' })).defaultRemote).toBe('r9');
  });
});

test('names are split at the first colon, but not inside of snapshots', async () => {
  const config = await load();
  config.remotes.set('r1', newRemote({ addr: 'https://x' }));
  expect(config.parseRemote('c1')).toEqual({ remote: 'local', name: 'c1' });
  expect(config.parseRemote('r1:')).toEqual({ remote: 'r1', name: '' });
  expect(config.parseRemote('r1:a:b')).toEqual({ remote: 'r1', name: 'a:b' });
  expect(config.parseRemote('c1/snap:1')).toEqual({ remote: 'local', name: 'c1/snap:1' });
  expect(() => config.parseRemote('nope:c1')).toThrow('The remote "nope" doesn\'t exist');
});

test('what is said twice adds up', async () => {
  const text = 'aliases: {}\naliases:\n  x: a\naliases:\n  y: b\ndefault-remote: r\ndefault-remote: s\nremotes:\n';
  writeFileSync(join(dir, 'config.yml'), text);
  const { aliases, defaultRemote } = await load();
  expect([Object.fromEntries(aliases), defaultRemote]).toEqual([{ x: 'a', y: 'b' }, 's']);
});

test('the fast reader declines what it does not know, and agrees with the other one on the rest', () => {
  const known = [
    'a: 1\nb:\n  c: x y\n  d: {}\n  "e": "f"\n# c\ng: \'\'\n"h i": ~\nj:\n  k:\n    l: m\nn: o\n',
    'a:\nb: \n',
    '---\na: b c:d\n',
  ];
  for (const text of known) {
    const fast = readPlainYaml(text);
    expect(fast).toBeDefined();
    expect(textsOf({ root: fast, lineOf: () => 0 })).toEqual(textsOf(parseYaml(text)));
  }
  for (const text of [
    '- a',
    'a: [1]',
    'a: |\n  x',
    'a: &b c',
    'a: "\\n"',
    'a: b\n  c: d',
    'a: b: c',
    'a: b\r\n',
    'a: "b"\n  c: d',
    '\ta: b',
  ])
    expect(readPlainYaml(text)).toBeUndefined();
});

describe('a file that is not understood is never overwritten', () => {
  test.each([
    ['a list', '- cafe: https://cafe\n', 'line 1: the file must be a map'],
    ['no blank after a colon', 'remotes:\n  cafe:\n    addr:https://cafe\n', 'line 3: remote "cafe" must be a map'],
    ['a text for a map', 'remotes: nothing\n', 'line 1: "remotes" must be a map'],
    ['a remote without fields', 'remotes:\n  cafe: https://cafe\n', 'line 2: remote "cafe" must be a map'],
    ['a list for a text', 'aliases:\n  a: [list]\n', 'line 2: alias "a" must be text'],
    ['a number for a truth', 'remotes: {a: {addr: b, public: 1}}\n', 'line 1: "public" of remote "a" must be true or false'],
    ['an open bracket', 'remotes: [\n', 'line 2: '],
    ['another encoding', Buffer.from('aliases:\n  z\xfcrich: list\n', 'latin1'), 'line 2 is not UTF-8'],
  ])('%s', async (_what, content, message) => {
    writeFileSync(join(dir, 'config.yml'), content);
    await expect(load()).rejects.toThrow(`Unable to decode the configuration: ${join(dir, 'config.yml')}: ${message}`);
  });
});

test('files of Windows are read', async () => {
  const text = 'remotes:\r\n  cafe:\r\n    addr: https://cafe\r\n    public: yes\r\n';
  for (const content of [
    text,
    `\ufeff${text}`,
    Buffer.from(`\ufeff${text}`, 'utf16le'),
    Buffer.from(`\ufeff${text}`, 'utf16le').swap16(),
  ]) {
    writeFileSync(join(dir, 'config.yml'), content);
    expect((await load()).remotes.get('cafe')).toMatchObject({ addr: 'https://cafe', public: true });
  }
});

test('what other clients keep in the file stays there', async () => {
  const text = `default-remote: local
remotes:
  a:
    addr: https://a
    auth_type: tls
    protocol: incus
    credentials_helper: /bin/x
    public: false
    future_key: x
  local:
    addr: unix://
    protocol: incus
    public: false
aliases: {}
defaults:
  list_format: csv
  count: 5
  b: true
  l:
  - x
`;
  writeFileSync(join(dir, 'config.yml'), text);
  (await load()).save();
  expect(readFileSync(join(dir, 'config.yml'), 'utf8')).toBe(text);
});

test('saving replaces the file behind a link as a whole, and keeps its mode', async () => {
  writeFileSync(join(dir, 'real.yml'), 'aliases: {}\n', { mode: 0o600 });
  symlinkSync('real.yml', join(dir, 'config.yml'));
  const before = statSync(join(dir, 'real.yml')).ino;
  const config = await load();
  config.aliases.set('a', 'b');
  config.save();
  expect(lstatSync(join(dir, 'config.yml')).isSymbolicLink()).toBe(true);
  const after = statSync(join(dir, 'real.yml'));
  expect([after.mode & 0o777, after.ino === before, readdirSync(dir).toSorted()]).toEqual([0o600, false, ['config.yml', 'real.yml']]);
  expect((await load()).aliases.get('a')).toBe('b');
});

testIf(process.geteuid?.() === 0, 'needs root')('what root saves stays the file of its user', async () => {
  const file = join(dir, 'config.yml');
  writeFileSync(file, 'aliases: {}\n');
  chownSync(file, 1234, 2345);
  chmodSync(file, 0o660);
  (await load()).save();
  const { uid, gid, mode } = statSync(file);
  expect([uid, gid, mode & 0o777]).toEqual([1234, 2345, 0o660]);
});

test('truth values count in quotes, too', async () => {
  writeFileSync(join(dir, 'config.yml'), 'remotes:\n  a:\n    addr: https://x\n    public: "true"\n');
  expect((await load()).remotes.get('a')?.public).toBe(true);
});
