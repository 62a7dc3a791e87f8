/** A round with two tenants, who use the same names for their objects, and inherit the names of deleted projects and tokens. */
import type { AuthTokenSecret } from '@incus/api/access/auth-token.js';
import type { Seeded } from '../../simulation/seeded.js';
import type { OperatedCluster } from '../cluster.js';
import type { Finding } from '../script.js';
import { MEMBERS, REPOSITORY } from '../world.js';
import { type Call, type Outcome, TenantClient } from './tenant-client.js';
import { BACKUPS, CONTENTS, FORBIDDEN_STEPS, READS, TENANT_STEPS } from './tenant-steps.js';
import type { Try } from '../tally.js';

const NAMES = ['alpha', 'beta', 'gamma'];
const RULES = {
  ...{ restricted: 'true', 'restricted.snapshots': 'allow', 'restricted.backups': 'allow' },
  'restricted.backups.repositories': REPOSITORY,
};
const SHARES = { replaced: 0.05, foreign: 0.25, reads: 0.2 };
const WEIGHTED = Object.entries({ ...TENANT_STEPS, ...FORBIDDEN_STEPS }).flatMap((entry) =>
  entry[0] === 'create' ? [entry, entry, entry] : [entry],
);
/** The round has no model, so it guesses names and states. */
const WRONG_GUESS = /not found|already|running/i;

interface Tenant {
  readonly project: string;
  /** Of its token and its group. */
  readonly login: string;
  readonly client: TenantClient;
  readonly secret: string;
  /** Its secret, and the IDs of its operations and backups. */
  readonly traces: Set<string>;
}

class Leak extends Error {
  constructor(readonly finding: Finding) {
    super(finding.title);
  }
}

export class TenantRound {
  readonly script: string[] = [];
  readonly tries: Try[] = [];
  private readonly present: Tenant[] = [];
  private readonly everybody: Tenant[] = [];
  private readonly backups: string[] = [];

  constructor(
    private readonly cluster: OperatedCluster,
    private readonly random: Seeded,
  ) {}

  /** Needs an empty cluster. Without a finding it leaves one. */
  async run(steps: number): Promise<Finding | undefined> {
    try {
      await this.administer(
        `backup repository create ${REPOSITORY} $PWD/${REPOSITORY} prune.schedule=@never --password-file -`,
        REPOSITORY,
      );
      while (this.present.length < 2) await this.admit();
      for (let step = 0; step < steps; step++) await (this.random.chance(SHARES.replaced) ? this.replace() : this.act());
      for (const tenant of [...this.present]) await this.dismiss(tenant);
      await this.administer(`backup repository delete ${REPOSITORY}`);
      return undefined;
    } catch (error) {
      if (error instanceof Leak) return error.finding;
      throw error;
    } finally {
      for (const { client } of this.everybody) client.close();
    }
  }

  private async act(): Promise<void> {
    const { random, backups } = this;
    const own = random.pick(this.present);
    const other = this.present.find((one) => one !== own) ?? own;
    const aimed = (): string => (random.chance(SHARES.foreign / 2) ? other : own).project;
    // Most steps need an instance.
    const instances = await this.cluster.api(MEMBERS[0]).get<string[]>(`/1.0/instances?project=${own.project}`);
    const [kind, makeCall] = random.pick(WEIGHTED.filter(([one]) => instances.length > 0 || one === 'create'));
    const call = makeCall({ random, project: aimed(), partner: aimed(), secret: own.secret, backups });
    const before = await this.contentsOf(other);
    const { error, operation, metadata } = await this.ask(own, call);
    if (operation !== undefined) own.traces.add(operation);
    const isForeign = JSON.stringify(call).includes(other.project) || [...other.traces].some((trace) => call.path.includes(trace));
    if (error === '' && isForeign) throw new Leak({ title: 'a request for the other tenant succeeded', details: [] });
    const failure = isForeign || WRONG_GUESS.test(error) ? 'hopeless' : 'refused';
    if (!(kind in FORBIDDEN_STEPS)) this.tries.push({ kind: `as a tenant, ${kind}`, ending: error === '' ? 'succeeded' : failure });
    const made = call.path.startsWith(`${BACKUPS}?`)
      ? (metadata as { metadata?: { backup?: { id: string } } } | null)?.metadata?.backup
      : undefined;
    if (made !== undefined) {
      own.traces.add(made.id);
      backups.push(made.id);
    }
    const after = await this.contentsOf(other);
    if (after !== before) throw new Leak({ title: 'a tenant changed what the other one has', details: [before, after] });
    if (random.chance(SHARES.reads)) await this.read(own, random.pick(READS));
  }

  /** The successor gets names that a former tenant has had. */
  private async replace(): Promise<void> {
    await this.dismiss(this.random.pick(this.present));
    const successor = await this.admit();
    for (const path of READS) await this.read(successor, path);
  }

  private async read(tenant: Tenant, path: string): Promise<void> {
    for (const scope of ['all-projects=true', ...this.present.map(({ project }) => `project=${project}`)])
      await this.ask(tenant, { method: 'GET', path: `${path}&${scope}` });
  }

  private async ask(tenant: Tenant, call: Call): Promise<Outcome> {
    const member = this.random.pick(MEMBERS);
    const line = `${tenant.secret} at ${member}: ${call.method} ${call.path} ${JSON.stringify(call.body) ?? ''}`;
    const outcome = await tenant.client.call(this.cluster.address(member), call);
    const seen = this.everybody.filter((one) => one !== tenant).flatMap(({ traces }) => [...traces]);
    const leaked = seen.find((trace) => outcome.text.includes(trace) && !call.path.includes(trace));
    if (call.method !== 'GET' || leaked !== undefined) this.script.push(`${line} # ${outcome.error || 'Succeeded'}`);
    if (leaked !== undefined)
      throw new Leak({ title: `a tenant saw "${leaked}" of a different one`, details: [outcome.text.slice(0, 2000)] });
    return outcome;
  }

  private async contentsOf({ project }: Tenant): Promise<string> {
    const lists = await Promise.all(CONTENTS.map((path) => this.cluster.api(MEMBERS[0]).get(`/1.0/${path}&project=${project}`)));
    // Counters of running instances, and the members that have an image, change by themselves.
    return JSON.stringify(lists, (key, value: unknown) => (key === 'state' || key === 'locations' ? undefined : value));
  }

  private async admit(): Promise<Tenant> {
    const free = (taken: (tenant: Tenant) => string): string =>
      this.random.pick(NAMES.filter((name) => !this.present.map(taken).includes(name)));
    const [project, login] = [free((one) => one.project), free((one) => one.login)];
    const first = this.random.pick([project, 'newcomer']);
    const rules = Object.entries(RULES).map(([key, value]) => `-c ${key}=${value}`);
    await this.administer(`project create ${first} ${rules.join(' ')}`);
    if (first !== project) await this.administer(`project rename ${first} ${project}`);
    await this.administer(`auth group create ${login}`);
    await this.administer(`auth role add ${login} operator project/${project}`);
    const { metadata } = await this.cluster.api(MEMBERS[0]).call('POST', '/1.0/x-auth/tokens', { body: { name: login, groups: [login] } });
    // Every member knows the token after a read.
    for (const member of MEMBERS) await this.cluster.api(member).get('/1.0/x-auth/tokens');
    const secret = `tenant-${this.everybody.length}-secret`;
    const tenant = { project, login, client: new TenantClient((metadata as AuthTokenSecret).token), secret, traces: new Set([secret]) };
    for (const list of [this.present, this.everybody]) list.push(tenant);
    return tenant;
  }

  private async dismiss(tenant: Tenant): Promise<void> {
    this.present.splice(this.present.indexOf(tenant), 1);
    await this.administer(`auth token delete ${tenant.login}`);
    await this.administer(`auth group delete ${tenant.login}`);
    await this.administer(`query -X DELETE /1.0/projects/${tenant.project}?force=1`);
  }

  private async administer(command: string, input = ''): Promise<void> {
    this.script.push(`m1$ incus ${command}`);
    const { status, stderr } = await this.cluster.run(MEMBERS[0], command, input);
    if (status !== 0) throw new Leak({ title: 'a command of the administrator failed', details: [stderr.trim()] });
  }
}
