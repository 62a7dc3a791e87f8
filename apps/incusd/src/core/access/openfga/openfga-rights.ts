import type { IncomingMessage, ServerResponse } from 'node:http';
import { Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { FORMER_NAMES, listFormerNames } from '@incus/db/repositories/access/former-names.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import { clock } from '../../clock.js';
import { serviceClient } from '../../config/outgoing-calls.js';
import type { Limits, RolesOfGroups } from '../caller.js';
import { sendsOidcToOpenFga } from '@incus/api/server/route-settings.js';
import { TlsConnections } from '../tls-connections.js';
import { OpenFgaAuthorizer } from './openfga-authorizer.js';
import { OpenFgaClient } from './openfga-client.js';
import { idOf } from './openfga-object.js';
import { type Question, questionsFor } from './openfga-questions.js';
import { openFgaSettings } from '@incus/api/server/openfga-settings.js';

/** Requests are judged by answers that are at most so old. */
const GOOD_FOR_MS = 10_000;

/** So often the rights of people with open connections are read again. */
const CHECKED_MS = 30_000;

/** Connections end when OpenFGA has not answered for so long. */
const TRUSTED_MS = 2 * CHECKED_MS;

interface Known {
  readonly authorizer: OpenFgaAuthorizer;
  readonly atMs: number;
  /** `OpenFgaRights.nameChanges` when the reading began. */
  readonly nameChanges: number;
}

const takesAway = (former: OpenFgaAuthorizer, present: OpenFgaAuthorizer): boolean =>
  former !== present && former.granting.every((question) => present.knows(question)) && former.isLessIn(present);

/** What OpenFGA allows people who log in, remembered for a moment. Certificates ask it only if they are routed to it. */
export class OpenFgaRights {
  private key = '';
  private client: OpenFgaClient | undefined;
  private readonly known = new Map<string, Known>();
  private readonly asked = new Map<string, Promise<OpenFgaAuthorizer>>();
  private readonly connections = new TlsConnections();
  /** People who have had a request or an operation under way since the last check. */
  private readonly followed = new Set<string>();
  /** Counts the commits after which an earlier answer may be about a different object of the same name. */
  private nameChanges = 0;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly store: Store,
    private readonly nowMs: () => number = clock.nowMs,
  ) {
    const onGap = (): void => {
      this.nameChanges += 1;
      this.follow();
    };
    store.watch((commit) => this.hear(commit), { onGap });
    this.follow();
  }

  /** Whether OIDC users have the rights that OpenFGA gives them. */
  get isUsed(): boolean {
    return sendsOidcToOpenFga(globalConfigNow(this.store));
  }

  /**
   * The connection lasts only as long as the rights found here.
   * @param response Undefined for a connection that is being upgraded.
   * @throws Fault `unavailable` while OpenFGA does not answer
   */
  async admit(username: string, request: IncomingMessage, response: ServerResponse | undefined): Promise<RolesOfGroups> {
    await this.learn(username, request);
    return this.admitLearnt(username, request, response);
  }

  /** {@link admit} after {@link learn}. */
  admitLearnt(username: string, request: IncomingMessage, response: ServerResponse | undefined): RolesOfGroups {
    const roles = this.of(username);
    this.connections.use(username, request, response);
    return roles;
  }

  /** Reads what it takes to judge a request. Has to come before {@link of}. @throws Fault `unavailable` */
  async learn(username: string, request: Pick<IncomingMessage, 'method' | 'url'>): Promise<void> {
    await this.renew(username);
    // A renewal may replace the authorizer while it loads.
    for (let loaded: OpenFgaAuthorizer | undefined; ;) {
      const authorizer = this.known.get(username)?.authorizer;
      if (authorizer === undefined || authorizer === loaded) return;
      await authorizer.load(questionsFor(request, authorizer.roles));
      loaded = authorizer;
    }
  }

  /** @returns Undefined unless an answer about this person may be incomplete. */
  warningFor(username: string): string | undefined {
    return this.known.get(username)?.authorizer.warning;
  }

  private hear({ changes }: Commit): void {
    if (changes.some(({ table }) => table === FORMER_NAMES)) this.nameChanges += 1;
    if (changes.some(({ table }) => table === 'config')) this.follow();
  }

  private async renew(username: string): Promise<void> {
    const { nameChanges } = this;
    await this.renewByAge(username);
    // The first reading may be one that was already under way.
    while ((this.known.get(username)?.nameChanges ?? nameChanges) < nameChanges) await this.read(username);
  }

  private async renewByAge(username: string): Promise<void> {
    const known = this.known.get(username);
    const ageMs = known === undefined ? Number.POSITIVE_INFINITY : this.nowMs() - known.atMs;
    if (ageMs >= GOOD_FOR_MS) await this.read(username);
    // Renewed in the background, so that requests do not wait. If this fails, a later request reports it.
    else if (ageMs >= GOOD_FOR_MS / 2) void this.read(username).catch(() => undefined);
  }

  /** @throws Fault `unavailable` for somebody of whom nothing was learnt */
  of(username: string): RolesOfGroups {
    const known = this.known.get(username);
    if (known === undefined) throw new Fault('unavailable', `The rights of ${quote(username)} in OpenFGA are not known yet; try again`);
    return { groups: [], authorizer: known.authorizer, person: username };
  }

  /**
   * As `TrustStore.limitsOf`. Asking keeps the person among those whose rights are read again.
   * @returns Undefined for roles that are not from OpenFGA.
   */
  follower(admitted: RolesOfGroups): (() => Limits) | undefined {
    const { person } = admitted;
    if (person === undefined) return undefined;
    let roles = admitted;
    return () => {
      this.followed.add(person);
      const present = this.known.get(person)?.authorizer;
      const former = roles.authorizer;
      // A newer answer lacks what the request has asked besides, so it counts only if it takes something away.
      if (present !== undefined && former instanceof OpenFgaAuthorizer && takesAway(former, present))
        roles = { ...admitted, authorizer: present };
      return { roles };
    };
  }

  /** Ends the connections of everybody who logged in. */
  dropLogins(): void {
    for (const username of this.known.keys()) this.connections.drop(username);
    this.known.clear();
    this.asked.clear();
  }

  private read(username: string): Promise<OpenFgaAuthorizer> {
    const { client } = this;
    if (client === undefined) throw new Fault('unavailable', 'OpenFGA is not configured on this server');
    const asked = this.asked.get(username);
    if (asked !== undefined) return asked;
    const { nameChanges } = this;
    const ended = new Set(this.store.readNow(listFormerNames).map(({ former }) => idOf(former)));
    const answer = OpenFgaAuthorizer.of(client, username, this.known.get(username)?.authorizer, ended)
      .then(async (authorizer) => {
        // Rights that were in use are read again, to see whether one was lost. Requests may add to them in the meantime.
        const open = (): Question[] => (this.known.get(username)?.authorizer.granting ?? []).filter((it) => !authorizer.knows(it));
        while (open().length > 0) await authorizer.load(open());
        // An answer of a store that is no longer used counts for nothing.
        if (this.client !== client) throw new Fault('unavailable', 'The configuration of OpenFGA has just changed; try again');
        this.note(username, authorizer, nameChanges);
        return authorizer;
      })
      .finally(() => void (this.asked.get(username) === answer && this.asked.delete(username)));
    this.asked.set(username, answer);
    return answer;
  }

  private note(username: string, authorizer: OpenFgaAuthorizer, nameChanges: number): void {
    const before = this.known.get(username);
    this.known.set(username, { authorizer, atMs: this.nowMs(), nameChanges });
    if (before?.authorizer.isLessIn(authorizer) === true) this.connections.drop(username);
  }

  private follow(): void {
    const config = globalConfigNow(this.store);
    const settings = openFgaSettings(config);
    const key = JSON.stringify([settings, config.text('authorization.openfga.tls.identifier')]);
    if (this.key === key) return;
    this.key = key;
    this.client = settings && new OpenFgaClient(settings, serviceClient(this.store));
    this.dropLogins();
    clearInterval(this.timer);
    if (settings !== undefined) this.timer = clock.every(CHECKED_MS, () => void this.check());
  }

  /** Comes every 30 seconds: who has lost rights has its connections ended, also when nobody can tell any more. */
  async check(): Promise<void> {
    for (const [username, { atMs }] of this.known) {
      const ageMs = this.nowMs() - atMs;
      if (!this.followed.delete(username) && !this.connections.has(username)) {
        if (ageMs >= GOOD_FOR_MS) this.known.delete(username);
        continue;
      }
      try {
        await this.read(username);
      } catch {
        // Requests say why. What is open gets a little more time.
        if (ageMs >= TRUSTED_MS) this.connections.drop(username);
      }
    }
  }
}
