import { Inject, Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import type { Share, SharePlan, SharesPost } from '@incus/api/access/sharing.js';
import { quote } from '@incus/api/values/go-text.js';
import { certificatesOfColleague, countRecoveryCodes, listColleagues } from '@incus/db/repositories/access/auth-colleagues.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type Caller, DEFAULT_PROJECT } from '../../core/access/caller.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import type { Operation } from '../../core/operations/operation.js';
import { StoreOf } from '../../core/store.port.js';
import { StackOperations } from '../../projects/stacks/stack-operations.js';
import { HttpsListener } from '../../server/https-listener.js';
import { AuthGroupsService } from '../groups/groups.service.js';
import { planShare } from './share-planner.js';
import { groupsOf, isSharedRole, ownGroupOf, projectOperators } from './share-role.js';
import { ShareWorkflow } from './share-workflow.js';

/** `/1.0/x-shares`, for administrators. */
@Injectable()
export class SharesService {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @Inject(StackOperations) private readonly runs: StackOperations,
    @Inject(ShareWorkflow) private readonly workflow: ShareWorkflow,
    @Inject(AuthGroupsService) private readonly groups: AuthGroupsService,
  ) {}

  list({ project }: Caller): Promise<Share[]> {
    return this.store.read((view) => {
      const operators = projectOperators(view, getProject(view, project).name);
      return listColleagues(view)
        .filter(({ name }) => operators.has(name))
        .map((one) => ({
          name: one.name,
          clients: certificatesOfColleague(view, one).length,
          recovery_codes: countRecoveryCodes(view, one),
        }));
    });
  }

  /** @throws Fault `invalid`, `not-found`, `conflict` */
  async plan(post: SharesPost): Promise<SharePlan> {
    this.peers.gate.require('sharing', 'share a project');
    const { shown } = await this.store.read((view) => planShare(view, post));
    if (this.https.address === undefined)
      throw invalid(
        'The colleague could not log in: the server does not listen on the network. Run: incus config set core.https_address=:8443',
      );
    return shown;
  }

  async begin(caller: Caller, post: SharesPost): Promise<Operation> {
    await this.plan(post);
    const spec = { description: 'Sharing project', project: DEFAULT_PROJECT, isConfidential: true };
    return this.runs.begin(caller, spec, (run) => this.workflow.run(run, post));
  }

  /** With its last role the group goes, and with its last group the user loses every way in. @throws Fault `not-found` */
  async remove(caller: Caller, name: string): Promise<void> {
    const { project } = caller;
    const group = await this.store.read((view) => ownGroupOf(view, name));
    if (group === undefined || !group.roles.some((role) => isSharedRole(role, project)))
      throw notFound(`Project ${quote(project)} is not shared with ${quote(name)}`);
    if (group.roles.length === 1) await this.groups.remove(caller, name);
    else await this.groups.update(caller, name, (now) => ({ ...now, roles: now.roles.filter((role) => !isSharedRole(role, project)) }));
    const left = this.store.readNow((view) => groupsOf(view, name)).map((one) => quote(one.name));
    if (left.length > 0) caller.warn?.(`user/${name} can still log in, with the other roles of ${left.join(', ')}`);
  }
}
