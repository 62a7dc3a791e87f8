import { describe, expect, test } from '@jest/globals';
import { type Asked, authorize } from './decide.js';
import { DEFAULT_PROJECT, type Caller, type Identity } from './caller.js';
import { losesRights } from './trust.js';

const caller = (identity: Identity, project = DEFAULT_PROJECT, allProjects = false): Caller => ({
  identity,
  project,
  allProjects,
  signal: new AbortController().signal,
  requestor: { username: '', protocol: '', address: '' },
});

const LIMITED: Identity = { kind: 'tls', fingerprint: 'f', projects: new Set(['blah', 'plain']) };
/** `plain` has nothing of its own but instances. */
const home = (project: string): string => (project === 'plain' ? DEFAULT_PROJECT : project);

/** What the caller is told, or `ok`. */
function verdict(
  identity: Identity,
  method: string,
  path: string,
  options: { project?: string; all?: boolean; asked?: Partial<Asked> } = {},
): string {
  try {
    authorize(
      caller(identity, options.project, options.all),
      { method, path, anonymous: false, claimsTrust: false, ...options.asked },
      (project) => home(project),
    );
    return 'ok';
  } catch (error) {
    return (error as Error).message;
  }
}

const RESTRICTED = 'Certificate is restricted';
const denied = (project: string): string => `User does not have permission for project "${project}"`;

describe('strangers', () => {
  test('reach what answers strangers, unless they say they are none', () => {
    const stranger: Identity = { kind: 'anonymous' };
    expect(verdict(stranger, 'GET', '/1.0', { asked: { anonymous: true } })).toBe('ok');
    expect(verdict(stranger, 'GET', '/1.0', { asked: { anonymous: true, claimsTrust: true } })).toBe('not authorized');
    expect(verdict(stranger, 'GET', '/1.0/instances')).toBe('not authorized');
  });
});

describe('known callers without limits', () => {
  test('may everything but what is for the socket only', () => {
    const free: Identity = { kind: 'tls', fingerprint: 'f' };
    expect(verdict(free, 'DELETE', '/1.0/projects/x', { project: 'x' })).toBe('ok');
    expect(verdict(free, 'PUT', '/internal/shutdown')).toBe('not authorized');
    expect(verdict({ kind: 'unix', username: 'root' }, 'PUT', '/internal/shutdown')).toBe('ok');
  });
});

describe('restricted callers', () => {
  test.each([
    ['GET', '/1.0', 'ok'],
    ['PUT', '/1.0', RESTRICTED],
    ['PATCH', '/1.0/', RESTRICTED],
    ['GET', '/1.0/resources', 'ok'],
    ['GET', '/1.0/metadata/configuration', 'ok'],
    ['GET', '/1.0/cluster', 'ok'],
    ['POST', '/1.0/cluster/members', RESTRICTED],
    ['GET', '/1.0/warnings', RESTRICTED],
    ['GET', '/1.0/network-integrations', RESTRICTED],
    ['GET', '/1.0/something-new', RESTRICTED],
    ['GET', '/1.0/projects', 'ok'],
    ['POST', '/1.0/projects', RESTRICTED],
    ['GET', '/1.0/projects/blah', 'ok'],
    ['GET', '/1.0/projects/blah/state', 'ok'],
    ['GET', '/1.0/projects/blah/access', RESTRICTED],
    ['PUT', '/1.0/projects/blah', RESTRICTED],
    ['DELETE', '/1.0/projects/blah', RESTRICTED],
    ['GET', '/1.0/projects/other', denied('other')],
    ['GET', '/1.0/storage-pools', 'ok'],
    ['GET', '/1.0/storage-pools/p', 'ok'],
    ['GET', '/1.0/storage-pools/p/resources', 'ok'],
    ['POST', '/1.0/storage-pools', RESTRICTED],
    ['DELETE', '/1.0/storage-pools/p', RESTRICTED],
    ['PATCH', '/1.0/certificates/f', 'ok'],
    ['GET', '/1.0/operations', 'ok'],
    ['GET', '/1.0/%E0%A4', RESTRICTED],
  ])('%s %s: %s', (method, path, expected) => {
    expect(verdict(LIMITED, method, path, { project: 'blah' })).toBe(expected);
  });

  test.each([
    '/1.0/instances',
    '/1.0/instances/c1/exec',
    '/1.0/profiles',
    '/1.0/images',
    '/1.0/networks/n',
    '/1.0/storage-pools/p/volumes/custom',
    '/1.0/network-acls',
  ])('write %s in their projects only', (path) => {
    expect(verdict(LIMITED, 'POST', path, { project: 'blah' })).toBe('ok');
    expect(verdict(LIMITED, 'POST', path, { project: 'other' })).toBe(denied('other'));
    expect(verdict(LIMITED, 'POST', path)).toBe(denied('default'));
  });

  test('do not write through a project to the default one whose things it uses', () => {
    for (const path of [
      '/1.0/profiles',
      '/1.0/images/f',
      '/1.0/networks/n',
      '/1.0/network-zones',
      '/1.0/storage-pools/p/volumes/custom/v',
    ]) {
      expect(verdict(LIMITED, 'PUT', path, { project: 'plain' })).toBe(denied('default'));
      expect(verdict(LIMITED, 'GET', path, { project: 'plain' })).toBe('ok');
    }
    expect(verdict(LIMITED, 'PUT', '/1.0/instances/c1', { project: 'plain' })).toBe('ok');
    expect(verdict(LIMITED, 'PUT', '/1.0/storage-pools/p/volumes/container/c1', { project: 'plain' })).toBe('ok');
  });

  test('look at single things of the default project that others inherit, but not at lists of them', () => {
    for (const path of [
      '/1.0/profiles/default',
      '/1.0/images/f',
      '/1.0/networks/n',
      '/1.0/storage-pools/p/volumes/custom/v',
      '/1.0/images/aliases/a',
    ]) {
      expect(verdict(LIMITED, 'GET', path)).toBe('ok');
      expect(verdict(LIMITED, 'GET', path, { project: 'other' })).toBe(denied('other'));
    }
    for (const path of [
      '/1.0/profiles',
      '/1.0/images',
      '/1.0/images/aliases',
      '/1.0/networks',
      '/1.0/storage-pools/p/volumes',
      '/1.0/storage-pools/p/volumes/custom',
    ]) {
      expect(verdict(LIMITED, 'GET', path)).toBe('User does not have permissions for project "default"');
    }
    expect(verdict(LIMITED, 'GET', '/1.0/instances/c1')).toBe(denied('default'));
    expect(verdict(LIMITED, 'GET', '/1.0/events')).toBe(denied('default'));
  });

  test('do not reach into volumes that their projects only use', () => {
    for (const path of ['files', 'sftp', 'backups/b/export'].map((what) => `/1.0/storage-pools/p/volumes/custom/v/${what}`)) {
      expect(verdict(LIMITED, 'GET', path, { project: 'blah' })).toBe('ok');
      for (const project of ['plain', DEFAULT_PROJECT]) expect(verdict(LIMITED, 'GET', path, { project })).toBe(denied('default'));
    }
  });

  test('ask for all projects only where the list leaves out the others', () => {
    for (const path of [
      '/1.0/instances',
      '/1.0/profiles',
      '/1.0/images',
      '/1.0/networks',
      '/1.0/storage-pools/p/volumes',
      '/1.0/storage-pools/p/buckets',
      '/1.0/events',
    ]) {
      expect(verdict(LIMITED, 'GET', path, { all: true })).toBe('ok');
    }
    for (const path of ['/1.0/networks/n', '/1.0/network-acls', '/1.0/instances/c1', '/1.0/storage-pools/p/buckets/b']) {
      expect(verdict(LIMITED, 'GET', path, { all: true })).toBe(RESTRICTED);
    }
    expect(verdict(LIMITED, 'PUT', '/1.0/instances', { all: true })).toBe(RESTRICTED);
  });

  test('are not fooled by how a path is written', () => {
    expect(verdict(LIMITED, 'POST', '/1.0//projects', { project: 'blah' })).toBe(RESTRICTED);
    expect(verdict(LIMITED, 'POST', '/1.0/%70rojects', { project: 'blah' })).toBe(RESTRICTED);
    expect(verdict(LIMITED, 'GET', '/1.0/projects/%6fther', { project: 'blah' })).toBe(denied('other'));
    expect(verdict(LIMITED, 'POST', '/1%2E0/projects', { project: 'blah' })).toBe(RESTRICTED);
    expect(verdict(LIMITED, 'POST', '/2.0/projects', { project: 'blah' })).toBe(RESTRICTED);
    expect(verdict(LIMITED, 'GET', '/1.0/profiles/#x')).toBe('User does not have permissions for project "default"');
    expect(verdict({ kind: 'tls', fingerprint: 'f' }, 'GET', '/%69nternal/sql')).toBe('not authorized');
    expect(verdict(LIMITED, 'GET', '/')).toBe('ok');
  });
});

test('rights are lost when there are none, or fewer projects, any more', () => {
  const all = { projects: undefined };
  const some = { projects: new Set(['a', 'b']) };
  const fewer = { projects: new Set(['a']) };
  expect([losesRights(all, undefined), losesRights(all, some), losesRights(some, fewer)]).toEqual([true, true, true]);
  expect([losesRights(all, all), losesRights(some, all), losesRights(fewer, some), losesRights(some, some)]).toEqual([
    false,
    false,
    false,
    false,
  ]);
});
