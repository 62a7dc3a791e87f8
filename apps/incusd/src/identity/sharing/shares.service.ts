import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid, notFound } from '@incus/base/fault.js';
import { shellCommand } from '@incus/base/shell-command.js';
import type { Share, SharePlan, SharesPost } from '@incus/api/access/sharing.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  certificatesOfColleague,
  countRecoveryCodes,
  findColleague,
  listColleagues,
} from '@incus/db/repositories/access/auth-colleagues.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { type Caller, DEFAULT_PROJECT } from '../../core/access/caller.js';
import { Settings } from '../../core/config/settings.js';
import type { Operation } from '../../core/operations/operation.js';
import { StoreOf } from '../../core/store.port.js';
import { isOperatorOf } from '../../projects/project-operators.js';
import { StackOperations } from '../../projects/stacks/stack-operations.js';
import { HttpsListener } from '../../server/https-listener.js';
import { AuthGroupsService } from '../groups/groups.service.js';
import { planShare } from './share-planner.js';
import { grantingGroups, groupsOf, projectOperators } from './share-role.js';
import { ShareWorkflow } from './share-workflow.js';

/** `/1.0/x-shares`, for administrators. */
@Injectable()
export class SharesService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @Inject(StackOperations) private readonly runs: StackOperations,
    @Inject(ShareWorkflow) private readonly workflow: ShareWorkflow,
    @Inject(AuthGroupsService) private readonly groups: AuthGroupsService,
    @Settings private readonly settings: Settings,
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
    const { shown, unheldQuota } = await this.store.read((view) => planShare(view, post));
    if (unheldQuota !== undefined && !this.settings.fakesSizes) throw invalid(unheldQuota);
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

  /** With its last role a group goes, and with the last project the colleague loses every way in. @throws Fault `not-found`, `conflict` */
  async remove(caller: Caller, name: string): Promise<void> {
    const { project } = caller;
    const granting = await this.store.read((view) => grantingGroups(view, { project, name }));
    if (granting.length === 0) throw notFound(`Project ${quote(project)} is not shared with ${quote(name)}`);
    const team = granting.find(({ members }) => members.length > 1);
    if (team !== undefined) {
      const edit = shellCommand('incus', 'auth', 'group', 'edit', team.name);
      throw conflict(`user/${name} keeps the project through group ${quote(team.name)}, which has other members. Change it with: ${edit}`);
    }
    for (const group of granting) {
      if (group.roles.length === 1) await this.groups.remove(caller, group.name);
      else
        await this.groups.update(caller, group.name, false, (now) => ({
          ...now,
          roles: now.roles.filter((role) => !isOperatorOf(role, project)),
        }));
    }
    const warning = this.store.readNow((view) => otherRolesWarning(view, name));
    if (warning !== undefined) caller.warn?.(warning);
  }
}

function otherRolesWarning(view: View, name: string): string | undefined {
  const left = groupsOf(view, name).map((one) => quote(one.name));
  if (left.length === 0) return undefined;
  const start = `user/${name} keeps the other roles of ${left.join(', ')}`;
  if (findColleague(view, name) !== undefined) return `${start}, and can still log in`;
  return `${start}. For a new login, run: incus auth login-link user/${name}`;
}
