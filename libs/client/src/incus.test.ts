import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import type { EventLifecycle } from '@incus/api/server/event.js';
import { DaemonSlice } from '../../../test/fixtures/daemon-slice.js';
import { until } from '../../../test/fixtures/until.js';
import { EventsLostError } from './api-error.js';
import { connect, connectWithToken, createIdentity } from './connect.js';
import type { FeedOptions } from './event-feed.js';
import type { Incus } from './incus.js';

let slice: DaemonSlice;
let incus: Incus;
let folder: string;

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'incus-client-'));
  slice = await DaemonSlice.start();
  incus = await connect({ socket: join(slice.dir, 'unix.socket') });
  await incus.storagePools.create({ name: 'p', driver: 'dir' });
  await incus.profiles.update('default', ({ devices }) => {
    devices['root'] = { type: 'disk', path: '/', pool: 'p' };
  });
  await incus.instances.createFrom({ name: 'c1', source: { type: 'none' } });
});
afterAll(async () => {
  incus.close();
  await slice.dispose();
  rmSync(folder, { recursive: true, force: true });
});

describe('objects', () => {
  test('changes made at the same time are all kept', async () => {
    const keys = ['user.a', 'user.b', 'user.c', 'user.d'];
    await Promise.all(
      keys.map((key) =>
        incus.instances.update('c1', ({ config }) => {
          config[key] = 'here';
        }),
      ),
    );
    expect(Object.keys((await incus.instances.get('c1')).config)).toEqual(expect.arrayContaining(keys));
  });

  test('projects are kept apart', async () => {
    await incus.projects.create({ name: 'other', config: { 'features.profiles': 'false' } });
    const other = incus.inProject('other');
    await other.instances.createFrom({ name: 'c9', source: { type: 'none' } });
    expect((await other.instances.list()).map(({ name }) => name)).toEqual(['c9']);
    expect((await incus.instances.list({ allProjects: true })).map(({ project }) => project).sort()).toEqual(['default', 'other']);
    await other.instances.delete('c9');
    await incus.projects.delete('other');
  });

  test('failures have codes', async () => {
    await expect(incus.instances.get('none')).rejects.toMatchObject({ code: 'not-found', status: 404 });
    await expect(incus.profiles.create({ name: 'default' })).rejects.toMatchObject({ code: 'conflict' });
    await expect(incus.instances.restore('c1', 'none')).rejects.toMatchObject({
      code: expect.stringMatching(/not-found|operation-failed/),
    });
    await expect((await connect({ socket: join(folder, 'none') })).server()).rejects.toMatchObject({ code: 'unreachable' });
  });
});

describe('work', () => {
  test('a download that cannot create its second file leaves the directory as it was', async () => {
    const target = join(folder, 'download');
    mkdirSync(join(target, '.abc.rootfs'), { recursive: true });
    await expect(incus.images.download('abc', target)).rejects.toThrow('EISDIR');
    expect(readdirSync(target)).toEqual(['.abc.rootfs']);
  });

  test('is told of until its end, also when it is faster than its answer', async () => {
    const states: string[] = [];
    await incus.instances.start('c1', { onUpdate: ({ status }) => states.push(status) });
    expect((await incus.instances.get('c1')).status).toBe('Running');
    await until(() => states.at(-1) === 'Success', 10_000, 'the last state');
  });

  test('commands: output, exit codes, and an abort that ends the command', async () => {
    expect(await incus.instances.run('c1', ['cat'], { input: 'in' })).toEqual({ exitCode: 0, stdout: 'in', stderr: '' });
    expect(await incus.instances.run('c1', ['nothing-like-it'])).toMatchObject({ exitCode: 127 });
    const stop = new AbortController();
    const sleeping = incus.instances.run('c1', ['sleep', '3600'], { signal: stop.signal });
    const commands = async (): Promise<number> =>
      (await incus.operations.list()).filter(({ description }) => description.includes('command')).length;
    await until(async () => (await commands()) > 0, 10_000, 'the command');
    stop.abort(new Error('enough'));
    await expect(sleeping).rejects.toThrow('enough');
  });

  test('files: over REST and SFTP', async () => {
    const files = incus.instances.files('c1');
    await files.makeDirectory('/root/data', { mode: 0o750 });
    await files.write('/root/data/a', 'one', { mode: 0o640, uid: 5 });
    await files.write('/root/data/a', ' two', { append: true });
    expect(await files.readText('/root/data/a')).toBe('one two');
    expect(await files.facts('/root/data/a')).toEqual({ type: 'file', mode: 0o640, uid: 5, gid: 0 });
    expect(await files.list('/root/data')).toEqual(['a']);
    await expect(files.read('/root/data')).rejects.toThrow('is a directory');
    const sftp = await files.sftp();
    try {
      expect((await sftp.readDir('/root/data')).map(({ name }) => name)).toEqual(['a']);
    } finally {
      sftp.close();
    }
    await files.delete('/root/data/a');
    expect(await files.list('/root/data')).toEqual([]);
  });

  test('a backup becomes an instance again, and leaves nothing on the server', async () => {
    const file = join(folder, 'c1.tar.gz');
    await incus.instances.backups.save('c1', file);
    expect(readFileSync(file).length).toBeGreaterThan(100);
    expect((await incus.client.get('/1.0/instances/c1/backups')).value).toEqual([]);
    expect(await incus.instances.backups.restore(file, { name: 'c2' })).toBe('c2');
    await incus.instances.delete('c2', { force: true });
  });
});

describe('trust', () => {
  test('a token makes us known to the server, once', async () => {
    await slice.listen();
    const identity = await createIdentity('library');
    const token = await incus.certificates.createToken('library', { projects: ['default'] });
    const { incus: remote, address } = await connectWithToken(token, identity);
    const again = await connect(address);
    const stranger = await connect({ ...address, identity: await createIdentity('stranger') });
    try {
      expect((await remote.instances.list()).map(({ name }) => name)).toEqual(['c1']);
      expect(await again.instances.run('c1', ['echo', 'hi'])).toMatchObject({ stdout: 'hi\n' });
      await expect(stranger.instances.list()).rejects.toMatchObject({ code: 'forbidden' });
      await expect(connectWithToken(token, await createIdentity('thief'))).rejects.toMatchObject({ code: 'forbidden' });
    } finally {
      for (const client of [remote, again, stranger]) client.close();
    }
  });
});

describe('events', () => {
  const heard: string[] = [];
  const stop: AbortController[] = [];
  afterEach(() => {
    for (const controller of stop.splice(0)) controller.abort();
  });

  /** Resolves when the server listens to us. */
  async function follow(options: FeedOptions): Promise<() => Promise<void>> {
    heard.length = 0;
    const controller = new AbortController();
    stop.push(controller);
    let following: Promise<void> | undefined;
    await new Promise<void>((resolve, reject) => {
      const listen = async (): Promise<void> => {
        const feed = incus.events({ types: ['lifecycle'], signal: controller.signal, onConnect: resolve, ...options });
        for await (const { metadata } of feed) heard.push((metadata as EventLifecycle).source);
      };
      following = listen();
      following.catch(reject);
    });
    return async () => {
      controller.abort();
      await following;
    };
  }

  test('each comes once, over restarts of the server, although nothing was heard before the first', async () => {
    const opened = slice.store.revision;
    const stopFollowing = await follow({});
    const restart = async (): Promise<void> => {
      await slice.stop();
      slice = await DaemonSlice.start(slice.dir);
    };
    await restart();
    await incus.profiles.create({ name: 'a' });
    await until(() => heard.length >= 1, 20_000, 'what happened meanwhile');
    await restart();
    await incus.profiles.create({ name: 'b' });
    await incus.profiles.create({ name: 'c' });
    await until(() => heard.length >= 3, 20_000, 'what happened meanwhile');
    await stopFollowing();
    const sources = ['a', 'b', 'c'].map((name) => `/1.0/profiles/${name}`);
    expect(heard.filter((source) => source.startsWith('/1.0/profiles/'))).toEqual(sources);
    // Whoever remembers how far they were goes on there in another life.
    const stopResumed = await follow({ since: opened });
    await until(() => heard.includes('/1.0/profiles/c'), 10_000, 'the history');
    await stopResumed();
    expect(heard.filter((source) => source.startsWith('/1.0/profiles/'))).toEqual(sources);
  }, 60_000);

  test('what is forgotten is an error, unless gaps are allowed', async () => {
    const { writer } = (slice.store as unknown as { readonly replica: { readonly writer: { exec(sql: string): void } } }).replica;
    writer.exec('DELETE FROM commits WHERE revision < 3');
    await expect(follow({ since: 0 })).rejects.toThrow(EventsLostError);
    const stopFollowing = await follow({ since: 0, allowGaps: true });
    await incus.profiles.create({ name: 'new' });
    await until(() => heard.length > 0, 10_000, 'a new event');
    await stopFollowing();
  });
});
