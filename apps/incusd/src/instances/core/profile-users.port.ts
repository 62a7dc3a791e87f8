import type { ProfilePut } from '@incus/api/projects/profile.js';
import type { ProfileRecord } from '@incus/db/repositories/projects/profiles.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { port } from '../../core/port.js';

/** The instances that use a profile. They can block its change, and running ones are updated after it. */
export interface ProfileUsers {
  /** Checks `put` against every user, runs `commit`, then applies the change to running instances. @throws Fault */
  profileChanging(caller: Caller, profile: ProfileRecord, put: ProfilePut, commit: () => Promise<void>): Promise<void>;
}
export const ProfileUsers = port('ProfileUsers');
