import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { type Caller, DEFAULT_PROJECT } from '../../core/access/caller.js';
import { ConfigChecks } from '../../instances/admission/config-checks.js';
import type { ProfileUsers } from '../../instances/core/profile-users.port.js';
import { ProfilesService } from './profiles.service.js';

const caller: Caller = {
  identity: { kind: 'unix', username: 'root' },
  project: DEFAULT_PROJECT,
  allProjects: false,
  signal: new AbortController().signal,
  requestor: { username: 'root', protocol: 'unix', address: '' },
};

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool('default');
});
afterAll(() => slice.dispose());

test('an instance that starts to use a profile while it is changed is checked and updated as well', async () => {
  const seen: string[][] = [];
  const users: ProfileUsers = {
    profileChanging: async (_caller, profile, _put, commit) => {
      seen.push(profile.usedBy.map(({ instance }) => instance));
      if (seen.length === 1) {
        const late = await slice.ask('POST', '/1.0/instances', { name: 'late', source: { type: 'none' } });
        expect(await slice.outcome(late)).toBe('');
      }
      await commit();
    },
  };
  const profiles = new ProfilesService(slice.store, slice.get(ConfigChecks), users);
  await profiles.update(caller, 'default', (current) => ({ ...current, description: 'new' }));
  expect(seen).toEqual([[], ['late']]);
});
