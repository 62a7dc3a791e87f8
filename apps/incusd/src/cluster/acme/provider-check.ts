import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { lacksProvider } from '@incus/drivers/acme/lego-providers.js';
import { missingProviderText, NO_LEGO, PROVIDER_ADVICE } from '@incus/drivers/acme/lego.js';
import { findProgram } from '@incus/drivers/host/programs/find-program.js';
import type { Caller } from '../../core/access/caller.js';
import { Log } from '../../core/log.js';
import type { ReplyOf } from '../../core/member/internal-calls.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { type ConfigFollower, ServerConfigService } from '../../server/server-config.service.js';
import { AcmeFiles } from './acme-files.js';

const KEY = 'acme.provider';
const ASK_MS = 12_000;

/** Warns when `acme.provider` is set to one that a member's lego lacks. Scripts may install lego later, so nothing is refused. */
@Injectable()
export class ProviderCheck implements ConfigFollower {
  constructor(
    @Inject(ServerConfigService) server: ServerConfigService,
    @Inject(AcmeFiles) private readonly files: AcmeFiles,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {
    server.followers.push(this);
  }

  async check(): Promise<void> {}

  async followSaved(caller: Caller, before: ConfigMap, after: ConfigMap): Promise<void> {
    const provider = after[KEY];
    if (!provider || provider === before[KEY]) return;
    const [own, others] = await Promise.all([
      this.thisMember.isWitness ? ('' as const) : this.lackOf(provider),
      this.peers.callAll('acmeProvider', { provider }, { timeoutMs: ASK_MS, skipsWitnesses: true }),
    ]);
    const lacks = [{ name: this.thisMember.name, value: own }, ...others.map(({ node, value }) => ({ name: node.name, value }))];
    const warn = (lack: ReplyOf<'acmeProvider'>, problem: string, advice: string): void => {
      const names = lacks.filter(({ value }) => value === lack).map(({ name }) => quote(name));
      const place = this.thisMember.isClustered ? ` on ${names.sort().join(', ')}` : '';
      if (names.length > 0) caller.warn?.(`${problem}${place}, so orders will fail. ${advice}`);
    };
    warn('program', NO_LEGO, 'Install it, for example with "apt install lego"');
    warn('provider', missingProviderText(provider), PROVIDER_ADVICE);
  }

  /** What this member lacks for orders by that provider. */
  async lackOf(provider: string): Promise<ReplyOf<'acmeProvider'>> {
    try {
      if ((await findProgram('lego')) === undefined) return 'program';
      const tls = selfSignedCertificate({ commonName: 'localhost', usage: 'server', dnsNames: ['localhost'], curve: 'prime256v1' });
      return (await lacksProvider(provider, this.files.directory, tls)) ? 'provider' : '';
    } catch (error) {
      this.log.warn({ provider, reason: messageOf(error) }, 'could not check whether lego has the DNS provider');
      return '';
    }
  }
}
