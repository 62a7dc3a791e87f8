import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { ALLOW_ROOT, type AuthGroup } from '@incus/api/access/auth-group.js';
import type { SharesPost } from '@incus/api/access/sharing.js';
import { hasStatus } from '@incus/client/api-error.js';
import { addColleague } from '@incus/db/repositories/access/auth-colleagues.repository.js';
import { hasNetwork } from '@incus/db/repositories/networks/networks.repository.js';
import { getProfileDefinition, profileExists } from '@incus/db/repositories/projects/profiles.repository.js';
import { findProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { StoreOf } from '../../core/store.port.js';
import type { Workflow, WorkflowKind } from '../../core/workflows/workflow-kind.js';
import { Workflows } from '../../core/workflows/workflows.js';
import { type Run, StackOperations } from '../../projects/stacks/stack-operations.js';
import { OWN_NETWORK, ownNetworkConfig } from './share-networks.js';
import { planShare, type ShareChanges } from './share-planner.js';
import { PROFILE, type ProfileContent } from './share-profile.js';
import { isGranted, ownGroupOf, sharedRole, type Sharing } from './share-role.js';

type State = Sharing & ShareChanges;
type Running = Workflow<State, Run>;

const GROUPS = '/1.0/x-auth/groups';
const projectUrl = (name: string): string => link(DEFAULT_PROJECT, 'projects', name);

/** Carries out `incus project share`. The role comes last, and once it is granted nothing is undone (decision 147). */
@Injectable()
export class ShareWorkflow {
  readonly kind: WorkflowKind<State, Run, SharesPost> = {
    name: 'share',
    recoveryTitle: 'Recovering the interrupted sharing of a project',
    advice: 'Repeat "incus project share"',
    recoveryContext: (daemon, operation) => this.runs.runOf(daemon, operation),
    steps: [
      { name: 'plan', isPreparation: true, do: (workflow, post) => this.plan(workflow, post) },
      { name: 'project', do: (workflow) => this.setKeys(workflow), undo: (workflow) => this.undoKeys(workflow) },
      { name: 'network', do: (workflow) => this.addNetwork(workflow), undo: (workflow) => this.undoNetwork(workflow) },
      { name: 'profile', do: (workflow) => this.setProfile(workflow), undo: (workflow) => this.undoProfile(workflow) },
      { name: 'role', do: (workflow) => this.grant(workflow), undo: (workflow) => this.keepGranted(workflow) },
    ],
  };

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(Workflows) private readonly workflows: Workflows,
    @Inject(StackOperations) private readonly runs: StackOperations,
  ) {}

  run(run: Run, post: SharesPost): Promise<void> {
    return this.workflows.run(this.kind, {
      project: DEFAULT_PROJECT,
      signal: run.caller.signal,
      // A new project has no ID to hold, and each run is short.
      objects: () => [{ type: 'sharing', id: 0 }],
      onWait: () => run.progress('Wait until a different project is shared'),
      state: { project: post.project, name: post.name, keys: null, profile: null, addsNetwork: false, addsRole: false },
      context: run,
      request: post,
    });
  }

  private async plan(workflow: Running, post: SharesPost): Promise<void> {
    const { changes } = await this.store.read((view) => planShare(view, post));
    await workflow.save(changes);
  }

  private async setKeys(workflow: Running): Promise<void> {
    const { project, keys } = workflow.state;
    const { steps } = workflow.context;
    if (keys === null) return;
    if (keys.before !== null) return steps.take({ type: 'edit', url: projectUrl(project), config: keys.after, fields: {} });
    try {
      await steps.send('POST', '/1.0/projects', { body: { name: project, config: keys.after } });
    } catch (error) {
      // Somebody else has created it, so the undo must not delete it.
      if (hasStatus(error, 409)) await workflow.save({ keys: null });
      throw error;
    }
  }

  private async undoKeys({ state, context }: Running): Promise<string | undefined> {
    const { project, keys } = state;
    const config = await this.store.read((view) => findProject(view, project)?.config);
    if (keys === null || config === undefined) return undefined;
    if (Object.entries(keys.after).some(([key, value]) => (config[key] ?? '') !== value)) return undefined;
    if (keys.before === null) await context.finalSteps.send('DELETE', projectUrl(project));
    else await context.finalSteps.take({ type: 'edit', url: `${projectUrl(project)}?${ALLOW_ROOT}=true`, config: keys.before, fields: {} });
    return 'The changes were undone';
  }

  private async addNetwork({ state: { project, addsNetwork }, context }: Running): Promise<void> {
    const body = { name: OWN_NETWORK, type: 'mesh', config: this.store.readNow(ownNetworkConfig) };
    if (addsNetwork) await context.steps.send('POST', link(project, 'networks'), { body });
  }

  private async undoNetwork({ state: { project, addsNetwork }, context }: Running): Promise<void> {
    if (addsNetwork && this.store.readNow((view) => hasNetwork(view, project, OWN_NETWORK)))
      await context.finalSteps.send('DELETE', link(project, 'networks', OWN_NETWORK));
  }

  private async setProfile({ state: { project, profile }, context }: Running): Promise<void> {
    if (profile !== null) await putProfile(context, project, profile.after);
  }

  private async undoProfile({ state: { project, profile }, context }: Running): Promise<void> {
    if (profile === null) return;
    const stored = await this.store.read((view) =>
      profileExists(view, project, PROFILE) ? getProfileDefinition(view, project, PROFILE) : undefined,
    );
    if (isDeepStrictEqual({ config: { ...stored?.config }, devices: { ...stored?.devices } }, profile.after))
      await putProfile(context, project, profile.before);
  }

  private async grant(workflow: Running): Promise<void> {
    const { project, name, addsRole } = workflow.state;
    const { client, caller } = workflow.context;
    caller.signal.throwIfAborted();
    // The project may have got a privileged container between the plan and its restriction.
    await this.store.read((view) => planShare(view, { project, name, config: {}, pool: '', network: '', existing_user: true }));
    if (addsRole && this.store.readNow((view) => ownGroupOf(view, name)) === undefined) {
      await client.post(GROUPS, { name, description: `Roles of user/${name}`, members: [`user/${name}`], roles: [sharedRole(project)] });
    } else if (addsRole) {
      const { value, etag } = await client.get<AuthGroup>(`${GROUPS}/${name}`);
      await client.patch(`${GROUPS}/${name}`, { roles: [...value.roles, sharedRole(project)] }, { etag });
    }
    await this.makeColleague(workflow);
  }

  /** An undo would lift the restrictions of a project that the colleague has. */
  private async keepGranted(workflow: Running): Promise<string | undefined> {
    if (!(await this.makeColleague(workflow))) return undefined;
    await workflow.save({ keys: null, profile: null, addsNetwork: false });
    return `The project is shared. For a link, run: incus auth login-link user/${workflow.state.name}`;
  }

  /** @returns False if the person does not have the role. */
  private makeColleague(workflow: Running): Promise<boolean> {
    return workflow.transaction((tx) => {
      const hasRole = isGranted(tx, workflow.state);
      if (hasRole) addColleague(tx, workflow.state.name);
      return hasRole;
    });
  }
}

async function putProfile({ client }: Run, project: string, content: ProfileContent): Promise<void> {
  const url = link(project, 'profiles', PROFILE);
  const { value, etag } = await client.get<object>(url);
  await client.put(url, { ...value, ...content }, { etag });
}
