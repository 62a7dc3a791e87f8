import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import type { AuthClientToken } from '@incus/api/access/sharing.js';
import { quote } from '@incus/api/values/go-text.js';
import { encodeTrustToken, trustTokenOf } from '@incus/client/trust-token.js';
import {
  addColleagueClient,
  certificatesOfColleague,
  type Colleague,
  deleteColleague,
  listColleaguesWithoutProject,
  tokensOfColleague,
} from '@incus/db/repositories/access/auth-colleagues.repository.js';
import { deleteCertificateToken } from '@incus/db/repositories/access/certificates.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { StoreOf } from '../../core/store.port.js';
import type { Colleagues } from '../../projects/colleagues.port.js';
import { CertificateTokens } from './certificate-tokens.service.js';
import { CertificatesService } from './certificates.service.js';

/** A link or token that is sent to a colleague waits for so long. */
export const INVITATION_LIFETIME_MS = 24 * 3_600_000;

const CERTIFICATES_MAX = 20;

/** The client certificates of colleagues. Each is restricted to no project, and has the roles of its owner (decision 147). */
@Injectable()
export class ColleagueClients implements Colleagues {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(CertificateTokens) private readonly tokens: CertificateTokens,
    @Inject(CertificatesService) private readonly certificates: CertificatesService,
  ) {}

  /** Replaces the colleague's unused token. @param ownerIn Throws if the caller may not have one. */
  async issueToken(caller: Caller, ownerIn: (view: View) => Colleague): Promise<AuthClientToken> {
    const { name } = await this.store.read(ownerIn);
    const identity = `user/${name}`;
    const rights = { type: 'client', restricted: true, projects: [] };
    const post = { ...rights, name, description: `Client of ${identity}`, certificate: '', trust_token: '', token: true };
    let replaced: readonly number[] = [];
    const onInsert = (tx: Tx, tokenId: number): void => {
      const owner = ownerIn(tx);
      if (certificatesOfColleague(tx, owner).length >= CERTIFICATES_MAX)
        throw conflict(`${quote(identity)} has ${CERTIFICATES_MAX} clients. An administrator can remove one: incus config trust remove`);
      replaced = deleteTokens(tx, owner);
      addColleagueClient(tx, owner, { tokenId });
    };
    const operation = await this.tokens.issue(caller, post, { lifetimeMsMax: INVITATION_LIFETIME_MS, onInsert });
    this.forgetTokens(replaced);
    const token = trustTokenOf(operation.render());
    if (typeof token === 'string') throw new Error(token);
    return { identity, token: encodeTrustToken(token), expires_at: token.expires_at };
  }

  async removeDeparted(tx: Tx, caller: Caller): Promise<number[]> {
    const tokenIds: number[] = [];
    for (const colleague of listColleaguesWithoutProject(tx)) {
      for (const fingerprint of certificatesOfColleague(tx, colleague)) await this.certificates.removeIn(tx, caller, fingerprint);
      tokenIds.push(...deleteTokens(tx, colleague));
      deleteColleague(tx, colleague);
    }
    return tokenIds;
  }

  forgetTokens(ids: readonly number[]): void {
    for (const id of ids) this.tokens.forget(id);
  }
}

function deleteTokens(tx: Tx, owner: Colleague): number[] {
  const ids = tokensOfColleague(tx, owner);
  for (const id of ids) deleteCertificateToken(tx, id);
  return ids;
}
