import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom, invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { isFalse, isTrue, quote } from '@incus/api/values/go-text.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { projectNameError, requireName } from '@incus/api/values/names.js';
import { checkNewLimits, type ProjectContents } from '@incus/api/projects/project-limits.js';
import { checkRestrictions } from '@incus/api/projects/project-restrictions.js';
import type { Project, ProjectPut, ProjectsPost, ProjectState } from '@incus/api/projects/project.js';
import { requireShortLists } from '@incus/api/values/list-limits.js';
import { deleteProfile, getProfile, insertProfile } from '@incus/db/repositories/projects/profiles.repository.js';
import { projectContents } from '@incus/db/repositories/projects/project-contents.repository.js';
import {
  deleteProject,
  findProject,
  getProject,
  insertProject,
  listProjects,
  type ProjectRecord,
  hasInstances,
  usersBesideInstances,
  renameProject,
  shareDefaultImages,
  updateProject,
} from '@incus/db/repositories/projects/projects.repository.js';
import { storagePoolNames } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Tx, View } from '@incus/db/store/store.js';
import { listInstanceIds } from '@incus/db/repositories/instances/instances.repository.js';
import { accessTo } from '../core/access/access-list.js';
import { type Caller, DEFAULT_PROJECT, link } from '../core/access/caller.js';
import { sees } from '../core/access/rights.js';
import { lifecycleEvent } from '../core/events/event-hub.js';
import type { Operation } from '../core/operations/operation.js';
import { OperationsService } from '../core/operations/operations.service.js';
import { StoreOf } from '../core/store.port.js';
import { checkFeatureChange, checkProjectConfig, withInitialFeatures } from './project-config.js';
import { ProjectEmptying } from './project-emptying.js';
import { projectState } from './project-state.js';
import { type Peers, PeersOf } from '../core/member/peers.js';
import { validateChanges } from '@incus/api/values/stored-values.js';
import type { Tables } from '@incus/db/store/rehearsal.js';
import type { LifecycleAction } from '@incus/api/server/lifecycle-actions.js';
import { EGRESS_KEY } from '@incus/api/instances/egress-config.js';
import { requireCeilingEnforceable } from '@incus/db/repositories/admission/egress-rules.js';
import { inTurns } from '../core/sliced-read.js';
import { instanceUrls, OWNERS_SLICE } from '../core/instance-urls.js';
import { warnOfEmptyEgress, warnOfRemovedEgress } from '../instances/core/lifted-egress.js';
import { Colleagues } from './colleagues.port.js';
import { refuseOpenedProject } from './ways-to-root.js';

/** Every project with profiles of its own has one of this name, which goes with it. */
const DEFAULT_PROFILE = 'default';

/** For a rehearsal, which must not cancel real tokens. */
const NO_COLLEAGUES: Colleagues = { removeDeparted: () => Promise.resolve([]), forgetTokens: () => undefined };

/** What the ETag of a project covers, in the contract's order. */
export const projectEtag = (project: Pick<Project, 'config' | 'description'>): unknown => [project.description, project.config];

@Injectable()
export class ProjectsService {
  constructor(
    @StoreOf private readonly store: Tables,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(ProjectEmptying) private readonly emptying: ProjectEmptying,
    @PeersOf private readonly peers: Peers,
    @Colleagues private readonly colleagues: Colleagues,
  ) {}

  on(rehearsal: Tables): Pick<ProjectsService, 'create' | 'update' | 'remove'> {
    return new ProjectsService(rehearsal, this.operations, this.emptying, this.peers, NO_COLLEAGUES);
  }

  async list(caller: Caller, withUsers: boolean): Promise<Project[]> {
    const records = (await this.store.read(listProjects)).filter(({ name }) => sees(caller, 'project', name, name));
    if (!withUsers) return records.map((record) => render(record, []));
    const projects: Project[] = [];
    for await (const slice of inTurns(records, OWNERS_SLICE))
      for (const record of slice) projects.push(render(record, await this.usersOf(record)));
    return projects;
  }

  async get(name: string, withUsers: boolean): Promise<Project> {
    const record = await this.store.read((view) => getProject(view, name));
    return render(record, withUsers ? await this.usersOf(record) : []);
  }

  private async usersOf(project: ProjectRecord): Promise<string[]> {
    const instances = await instanceUrls(this.store, (view) => listInstanceIds(view, project.name));
    return instances.concat(this.store.readNow((view) => usersBesideInstances(view, project)).map((path) => link(project.name, ...path)));
  }

  /** Who may use it. */
  async access(name: string): Promise<ReturnType<typeof accessTo>> {
    return this.store.read((view) => accessTo(view, loadProject(view, name, 'Fetch project database object').name));
  }

  async state(name: string): Promise<ProjectState> {
    return this.store.read((view) => projectState(view, loadProject(view, name, 'Fetch project database object')));
  }

  async create(caller: Caller, post: ProjectsPost): Promise<void> {
    warnOfEmptyEgress(caller, post.config);
    requireName(projectNameError, post.name);
    const config = withInitialFeatures(post.config);
    requireShortLists([config]);
    this.peers.gate.requireSettings({}, config);
    await this.store.transaction(async (tx) => {
      checkProjectConfig(config, storagePoolNames(tx));
      try {
        const id = await insertProject(tx, post.name, { description: post.description, config });
        if (isTrue(config['features.profiles'])) await addDefaultProfile(tx, { id, name: post.name, config });
      } catch (cause) {
        // Anything else is how the store asks for another attempt.
        throw cause instanceof Fault ? faultFrom(`Failed creating project ${quote(post.name)}`, cause) : cause;
      }
      tx.emit(projectEvent(caller, 'project-created', post.name));
    });
  }

  /**
   * @param change Computes the new content from the current one, which has no `used_by`. It may refuse (ETag).
   * @param allowsRoot The caller knows that the change may make roles in the project as good as root.
   */
  async update(caller: Caller, name: string, change: (current: Project) => ProjectPut, allowsRoot = false): Promise<void> {
    const current = await this.get(name, false);
    this.peers.gate.requireSettings(current.config, change(current).config);
    await this.store.transaction(async (tx) => {
      const project = getProject(tx, name);
      const put = change(render(project, []));
      requireShortLists([put.config], [project.config]);
      checkFeatureChange({ isDefault: name === DEFAULT_PROJECT, inUse: !isEmpty(tx, project) }, project.config, put.config);
      validateChanges(put.config, project.config, (config) => checkProjectConfig(config, storagePoolNames(tx)));
      if (!allowsRoot) refuseOpenedProject(tx, name, project.config, put.config);
      await updateProject(tx, project.id, put);
      await followFeatures(tx, project, put);
      if (put.config[EGRESS_KEY] && !project.config[EGRESS_KEY]) requireCeilingEnforceable(tx, project.id);
      const rules = changedKeys(project.config, put.config).filter((key) => /^(limits|restricted)\./.test(key));
      if (rules.length > 0) requireKept(projectContents(tx, name), rules);
      tx.emit(projectEvent(caller, 'project-updated', name));
    });
    warnOfRemovedEgress(caller, `Project ${quote(name)}`, current.config, change(current).config);
  }

  rename(caller: Caller, name: string, newName: string): Operation {
    if (name === DEFAULT_PROJECT) throw new Fault('forbidden', "The 'default' project cannot be renamed", coded('built-in'));
    return this.operations.begin(caller, {
      description: 'Renaming project',
      project: '',
      resources: {},
      run: () =>
        this.store.transaction(async (tx) => {
          if (findProject(tx, newName) !== undefined)
            throw new Fault('conflict', `A project named ${quote(newName)} already exists`, coded('name-taken'));
          const project = loadProject(tx, name, `Failed loading project ${quote(name)}`);
          if (!isEmpty(tx, project)) throw invalid('Only empty projects can be renamed', coded('not-empty'));
          requireName(projectNameError, newName);
          await renameProject(tx, project.id, newName);
          tx.emit(projectEvent(caller, 'project-renamed', newName, { old_name: name }));
        }),
    });
  }

  /** @param force Also what is in the project. */
  async remove(caller: Caller, name: string, force: boolean): Promise<void> {
    if (name === DEFAULT_PROJECT) throw new Fault('forbidden', "The 'default' project cannot be deleted", coded('built-in'));
    const project = await this.store.read((view) => loadProject(view, name, `Fetch project ${quote(name)}`));
    if (force) await this.emptying.empty(project);
    const tokenIds = await this.store.transaction(async (tx) => {
      const found = loadProject(tx, name, `Fetch project ${quote(name)}`);
      if (!isEmpty(tx, found)) throw invalid('Only empty projects can be removed.', coded('not-empty'));
      await deleteProject(tx, found.id);
      tx.emit(projectEvent(caller, 'project-deleted', name));
      return this.colleagues.removeDeparted(tx, caller);
    });
    this.colleagues.forgetTokens(tokenIds);
  }
}

const changedKeys = (before: ConfigMap, after: ConfigMap): string[] =>
  [...new Set([...Object.keys(before), ...Object.keys(after)])].filter((key) => (before[key] ?? '') !== (after[key] ?? '')).sort();

/**
 * What the project holds must keep what is asked of it from now on. Restricting it at all is always possible: somebody who has
 * to is not to clean up first. Whatever is written from then on must keep the restrictions, and with it all there is.
 * @param contents With the configuration it is about to have.
 * @throws Fault `invalid`
 */
function requireKept(contents: ProjectContents, changed: readonly string[]): void {
  checkNewLimits(contents, changed);
  const restricting = changed.find((key) => key.startsWith('restricted.'));
  if (restricting === undefined) return;
  try {
    checkRestrictions(contents);
  } catch (cause) {
    throw faultFrom(`Conflict detected when changing ${quote(restricting)} in project ${quote(contents.project.name)}`, cause);
  }
}

/** The default profile does not count: every project with profiles has it. */
const isEmpty = (view: View, project: Pick<ProjectRecord, 'id' | 'name'>): boolean =>
  !hasInstances(view, project) &&
  usersBesideInstances(view, project).every(([kind, name]) => kind === 'profiles' && name === DEFAULT_PROFILE);

/** @param attempted What the contract says before that there is none. */
function loadProject(view: View, name: string, attempted: string): ProjectRecord {
  const project = findProject(view, name);
  if (project === undefined) throw notFound(`${attempted}: Project not found`, coded('missing project'));
  return project;
}

async function addDefaultProfile(tx: Tx, project: Pick<ProjectRecord, 'id' | 'name' | 'config'>): Promise<void> {
  await insertProfile(tx, project, DEFAULT_PROFILE, {
    description: `Default Incus profile for project ${project.name}`,
    config: {},
    devices: {},
  });
  // Images of the default project apply this project's default profile where they are used from here.
  if (isFalse(project.config['features.images'])) shareDefaultImages(tx, getProfile(tx, project.name, DEFAULT_PROFILE).id);
}

/** What a change of features brings with it: a default profile of its own, or the end of it. */
async function followFeatures(tx: Tx, project: ProjectRecord, put: ProjectPut): Promise<void> {
  const had = isTrue(project.config['features.profiles']);
  const has = isTrue(put.config['features.profiles']);
  if (has && !had) return addDefaultProfile(tx, { id: project.id, name: project.name, config: put.config });
  if (had && !has) return deleteProfile(tx, getProfile(tx, project.name, DEFAULT_PROFILE).id);
  if (has && !isFalse(project.config['features.images']) && isFalse(put.config['features.images'])) {
    shareDefaultImages(tx, getProfile(tx, project.name, DEFAULT_PROFILE).id);
  }
}

const render = (project: ProjectRecord, usedBy: string[]): Project => ({
  config: project.config,
  description: project.description,
  name: project.name,
  used_by: usedBy,
});

/** Projects belong to the server; the contract announces them to subscribers of the project itself. */
const projectEvent = (caller: Caller, action: LifecycleAction, name: string, context: Readonly<Record<string, unknown>> = {}) => ({
  ...lifecycleEvent(caller, { action, path: ['projects', name], context }),
  project: name,
});
