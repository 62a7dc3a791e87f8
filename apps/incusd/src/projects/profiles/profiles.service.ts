import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { quote } from '@incus/api/values/go-text.js';
import { checkProfileName } from '@incus/api/values/names.js';
import type { Profile, ProfilePut, ProfilesPost } from '@incus/api/projects/profile.js';
import {
  deleteProfile,
  getProfile,
  insertProfile,
  getProfileDefinition,
  listProfileDefinitions,
  type ProfileDefinition,
  profileUserIds,
  type ProfileRecord,
  profileExists,
  renameProfile,
  updateProfile,
} from '@incus/db/repositories/projects/profiles.repository.js';
import { effectiveProjectOf, findProject, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { listed, sees } from '../../core/access/rights.js';
import { demandReferences } from '../../core/access/referenced-objects.js';
import { visibleProfile } from '../../core/access/secret-keys.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { ConfigChecks } from '../../instances/admission/config-checks.js';
import { StoreOf } from '../../core/store.port.js';
import { ProfileUsers } from '../../instances/core/profile-users.port.js';
import type { Tables } from '@incus/db/store/rehearsal.js';
import { HostPaths } from '../../instances/devices/host-paths.js';
import { instanceUrls, OWNERS_SLICE } from '../../core/instance-urls.js';
import { inTurns } from '../../core/sliced-read.js';
import { warnOfEmptyEgress } from '../../instances/core/lifted-egress.js';
import { warnOfIdleSchedule } from '../../storage/snapshots/idle-schedules.js';

/** Each of them loses to somebody who succeeded. */
const ATTEMPTS_MAX = 100;

class Overtaken extends Error {}

type ProfileChange = (current: ProfilePut) => ProfilePut;

const contentOf = ({ config, description, devices }: ProfileRecord): ProfilePut => ({ config, description, devices });

@Injectable()
export class ProfilesService {
  constructor(
    @StoreOf private readonly store: Tables,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @ProfileUsers private readonly users: ProfileUsers,
  ) {}

  async list(caller: Caller, withUsers: boolean): Promise<Profile[]> {
    const definitions = await this.store.read((view) => {
      const isSeen = listed(view, caller, 'profiles');
      const all = listProfileDefinitions(view, caller.allProjects ? undefined : home(view, caller));
      return all.filter(({ project, name }) => isSeen(project, name));
    });
    const profiles: Profile[] = [];
    for await (const slice of inTurns(definitions, OWNERS_SLICE))
      for (const definition of slice) profiles.push(await this.shown(caller, definition, withUsers));
    return profiles;
  }

  async get(caller: Caller, name: string, withUsers = true): Promise<Profile> {
    const definition = await this.store.read((view) => {
      const project = home(view, caller);
      if (!profileExists(view, project, name)) throw notFound('Fetch profile: Profile not found', coded('missing profile'));
      return getProfileDefinition(view, project, name);
    });
    return this.shown(caller, definition, withUsers);
  }

  private async shown(caller: Caller, definition: ProfileDefinition, withUsers: boolean): Promise<Profile> {
    const isSeen = (project: string, name: string): boolean => sees(caller, 'instance', project, name);
    const usedBy = withUsers ? await instanceUrls(this.store, (view) => profileUserIds(view, definition.id), isSeen) : [];
    return visibleProfile(caller, { ...render(caller, { ...definition, usedBy: [] }), used_by: usedBy });
  }

  /** @returns The project it is in: the caller's, or the default one that the caller's uses. */
  async create(caller: Caller, post: ProfilesPost): Promise<string> {
    checkProfileName(post.name);
    this.store.readNow((view) => demandReferences(view, caller, caller.project, post));
    await HostPaths.during((paths) => this.checks.profile(post, caller.project, { paths }));
    await this.checks.raw(post);
    warnOfEmptyEgress(caller, post.config);
    this.store.readNow((view) => warnOfIdleSchedule(view, caller, { ...post, kind: 'profile', project: caller.project }));
    return this.store.transaction(async (tx) => {
      const project = getProject(tx, home(tx, caller));
      await insertProfile(tx, project, post.name, post);
      tx.emit(lifecycleEvent(caller, { action: 'profile-created', path: ['profiles', post.name], project: project.name, name: post.name }));
      return project.name;
    });
  }

  /** @param change Computes the new content from the current one, and may refuse (ETag). Runs again when another change came first. */
  async update(caller: Caller, name: string, change: ProfileChange): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.updateOnce(caller, name, change);
      } catch (error) {
        if (!(error instanceof Overtaken)) throw error;
        if (attempt === ATTEMPTS_MAX) throw conflict(`Profile ${quote(name)} is being modified concurrently; retry`);
      }
    }
  }

  /** @throws Overtaken, before anything has changed. */
  private async updateOnce(caller: Caller, name: string, change: ProfileChange): Promise<void> {
    const missing = `Failed to retrieve profile ${quote(name)}: Profile not found`;
    const current = await this.store.read((view) => found(view, caller, name, missing));
    const put = change(contentOf(current));
    this.store.readNow((view) => demandReferences(view, caller, caller.project, put, current));
    await HostPaths.during((paths) => this.checks.profile(put, caller.project, { ...current, held: current.devices, paths }));
    await this.checks.raw(put, current);
    await this.users.profileChanging(caller, current, put, () =>
      this.store.transaction(async (tx) => {
        const now = getProfile(tx, home(tx, caller), name);
        // A patch of what was there a moment ago would take back what was acknowledged since.
        if (!isDeepStrictEqual(change(contentOf(now)), put)) throw new Overtaken();
        // Whatever began to use it since would be neither checked nor updated.
        if (hasNewUser(current, now)) throw new Overtaken();
        await updateProfile(tx, now.id, put);
        tx.emit(lifecycleEvent(caller, { action: 'profile-updated', path: ['profiles', name], project: now.project, name }));
      }),
    );
  }

  /** @returns The project it is in. */
  async rename(caller: Caller, name: string, newName: string): Promise<string> {
    if (name === DEFAULT_PROJECT) throw new Fault('forbidden', 'The "default" profile cannot be renamed', coded('built-in'));
    checkProfileName(newName);
    return this.store.transaction(async (tx) => {
      const profile = found(tx, caller, name, `Profile ${quote(name)} doesn't exist`);
      if (profileExists(tx, profile.project, newName)) throw conflict(`Profile ${quote(newName)} already exists`, coded('name-taken'));
      await renameProfile(tx, profile.id, newName);
      const path = ['profiles', newName];
      tx.emit(
        lifecycleEvent(caller, { action: 'profile-renamed', path, project: profile.project, name: newName, context: { old_name: name } }),
      );
      return profile.project;
    });
  }

  async remove(caller: Caller, name: string): Promise<void> {
    if (name === DEFAULT_PROJECT) throw new Fault('forbidden', 'The "default" profile cannot be deleted', coded('built-in'));
    await this.store.transaction(async (tx) => {
      const profile = getProfile(tx, home(tx, caller), name);
      if (profile.usedBy.length > 0) throw new Fault('invalid', 'Profile is currently in use', coded('in-use'));
      await deleteProfile(tx, profile.id);
      tx.emit(lifecycleEvent(caller, { action: 'profile-deleted', path: ['profiles', name], project: profile.project, name }));
    });
  }
}

function hasNewUser({ usedBy: before }: ProfileRecord, { usedBy: now }: ProfileRecord): boolean {
  if (now.every(({ project, instance }, at) => before[at]?.project === project && before[at].instance === instance)) return false;
  const known = new Set(before.map((user) => JSON.stringify(user)));
  return now.some((user) => !known.has(JSON.stringify(user)));
}

/** The project whose profiles the caller's project uses. @throws Fault `not-found` */
function home(view: View, caller: Caller): string {
  const project = findProject(view, caller.project);
  if (project === undefined) throw notFound(`Failed loading project ${quote(caller.project)}: Project not found`, coded('missing project'));
  return effectiveProjectOf(project, 'profiles');
}

/** @param missing What the contract says where there is none. @throws Fault `not-found` */
function found(view: View, caller: Caller, name: string, missing: string): ProfileRecord {
  const project = home(view, caller);
  if (!profileExists(view, project, name)) throw notFound(missing, coded('missing profile'));
  return getProfile(view, project, name);
}

/** A profile as the contract shows it to a caller. */
const render = (caller: Caller, record: ProfileRecord): Profile => ({
  config: record.config,
  description: record.description,
  devices: record.devices,
  name: record.name,
  used_by: record.usedBy
    .filter((user) => sees(caller, 'instance', user.project, user.instance))
    .map((user) => link(user.project, 'instances', user.instance)),
  project: record.project,
});
