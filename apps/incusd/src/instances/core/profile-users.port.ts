import type { ProfilePut } from '@incus/api/projects/profile.js';
import type { ProfileRecord } from '@incus/db/repositories/profiles.repository.js';
import type { Caller } from '../../access/caller.js';
import { port } from '../../port.js';

/** Instances that use a profile: they may refuse its change, and running ones must follow it. */
export interface ProfileUsers {
  /** Checks `put` against every user, runs `commit`, then applies the change to running instances. @throws Fault */
  profileChanging(caller: Caller, profile: ProfileRecord, put: ProfilePut, commit: () => Promise<void>): Promise<void>;
}
export const ProfileUsers = port('ProfileUsers');
