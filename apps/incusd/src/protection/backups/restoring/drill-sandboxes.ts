import { Inject, Injectable } from '@nestjs/common';
import { Store } from '@incus/db/store/store.js';
import { ENCRYPTED_KEY } from '@incus/drivers/network/mesh/wireguard-plan.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { EGRESS_KEY } from '@incus/api/instances/egress-config.js';
import { hasLimits } from '@incus/api/projects/project-limits.js';
import { ApplySteps } from '@incus/client/apply-steps.js';
import { StoreOf } from '../../../core/store.port.js';
import { keylessMembers } from '../../../networks/mesh/mesh-keys.js';
import { OwnRequests } from '../../../core/http/own-requests.js';
import { daemonIn, DEFAULT_PROJECT } from '../../../core/access/caller.js';

/** No route leads out of it, and its guests get no gateway. */
const CLOSED_NETWORK = { 'ipv4.nat': 'false', 'ipv4.routing': 'false', 'ipv4.dhcp.gateway': 'none', 'ipv6.address': 'none' };
const DESCRIPTION = 'Recovery drill';

/** The name of an interface has at most 15 characters. */
const networkNameOf = (drill: string): string => drill.slice(0, 15);

export interface Sandbox {
  readonly project: string;
  readonly network: string | undefined;
}

/** Gives a drill a project without the quotas of its own one, and a network on which its services find only each other. */
@Injectable()
export class DrillSandboxes {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OwnRequests) private readonly requests: OwnRequests,
  ) {}

  async create(name: string, project: string, needsNetwork: boolean): Promise<Sandbox> {
    const { config } = this.store.readNow((view) => getProject(view, project));
    if (!needsNetwork && !hasLimits(config)) return { project, network: undefined };
    const network = needsNetwork ? networkNameOf(name) : undefined;
    // With such a member, somebody has chosen that for every mesh of the cluster.
    const keys = { ...CLOSED_NETWORK, ...(this.store.readNow(keylessMembers).length > 0 && { [ENCRYPTED_KEY]: 'false' }) };
    if (network !== undefined) await this.send('POST', '/1.0/networks', { name: network, type: 'mesh', config: keys });
    const restrictions = Object.entries(config).filter(
      ([key]) => key === EGRESS_KEY || /^restricted(?!\.(networks\.|ingress\.|devices\.nic))/.test(key),
    );
    await this.send('POST', '/1.0/projects', { name, config: Object.fromEntries(restrictions) });
    return { project: name, network };
  }

  /** Safe to repeat. */
  async remove(name: string): Promise<void> {
    const client = this.requests.clientOf(daemonIn(DEFAULT_PROJECT));
    for (const url of [`/1.0/projects/${name}`, `/1.0/networks/${networkNameOf(name)}`])
      await new ApplySteps(client, {}).take({ type: 'send', method: 'DELETE', url });
  }

  private send(method: string, url: string, body: object): Promise<void> {
    const client = this.requests.clientOf(daemonIn(DEFAULT_PROJECT));
    return new ApplySteps(client, {}).send(method, url, { body: { ...body, description: DESCRIPTION } });
  }
}
