import { Inject, Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import type { RemedyAction } from '@incus/base/remedy.js';
import { shellCommand } from '@incus/base/shell-command.js';
import type { RouteCa, RouteCertificate, RouteCertificatesPost } from '@incus/api/ingress/route-certificate.js';
import type { RouteCheck } from '@incus/api/ingress/route.js';
import { quote } from '@incus/api/values/go-text.js';
import { markMended } from '@incus/db/repositories/ingress/acme-orders.repository.js';
import {
  deleteRouteCertificate,
  listRouteCertificates,
  type RouteCertificateRecord,
  listUploads,
  putRouteCertificate,
} from '@incus/db/repositories/ingress/route-certificates.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { may } from '../../core/access/authorizer.js';
import type { Caller } from '../../core/access/caller.js';
import { requireRights } from '../../core/access/commit-rights.js';
import { clock } from '../../core/clock.js';
import { StoreOf } from '../../core/store.port.js';
import { certificateChecks } from './certificate-checks.js';
import { type Choice, hostsByCertificate, hostsWithWildcards, presentChoice, routedHosts } from './certificate-choice.js';
import { certificateEvent } from './certificate-event.js';
import { readCertificateFiles } from './certificate-files.js';
import { currentCaCertificate } from './cluster-ca.js';
import { planOrders } from './order-plan.js';
import { RouteIndex } from '../core/route-index.js';
import type { RouteRows } from '../core/route-rows.js';

const UPLOADS_MAX = 100;

@Injectable()
export class RouteCertificatesService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(RouteIndex) private readonly index: RouteIndex,
  ) {}

  async list(caller: Caller): Promise<RouteCertificate[]> {
    const all = await this.store.read((view) => listRouteCertificates(view, caller.allProjects ? undefined : caller.project));
    // They name the hosts of all instances of the project.
    const visible = all.filter(({ project }) => may(caller, 'can_view', { type: 'instance', project, name: '' }));
    return this.index.use((rows) => describeCertificates(rows, visible, this.store.readNow(presentChoice)));
  }

  /** @param prefix Of its fingerprint. */
  async get(caller: Caller, prefix: string): Promise<RouteCertificate> {
    const [found, other] = (await this.list(caller)).filter(
      ({ fingerprint, project }) => project === caller.project && fingerprint.startsWith(prefix),
    );
    if (found === undefined || prefix === '') throw notFound('Route certificate not found', because('not-found', '', listIn(caller)));
    if (other !== undefined)
      throw invalid(`Several fingerprints begin with ${quote(prefix)}`, because('choice-required', '', listIn(caller)));
    return found;
  }

  /** A second upload of a certificate replaces its chain. */
  async add(caller: Caller, post: RouteCertificatesPost): Promise<RouteCertificate> {
    const read = await readCertificateFiles(post, clock.nowMs());
    const upload = { ...read, source: 'upload', caUrl: '', project: caller.project } as const;
    await this.store.transaction(async (tx) => {
      const projectId = getProject(tx, caller.project).id;
      deleteRouteCertificate(tx, projectId, upload.fingerprint);
      if (listUploads(tx, projectId).length >= UPLOADS_MAX)
        throw invalid(
          `A project can have at most ${UPLOADS_MAX} uploaded certificates. Remove one`,
          because('quota-exceeded', '', listIn(caller)),
        );
      putRouteCertificate(tx, { ...upload, projectId });
      tx.emit(certificateEvent(caller, 'created', upload));
    });
    if (upload.lacksIssuer)
      caller.warn?.('The certificate has no chain. If an intermediate CA signed it, upload it again with the full chain');
    return this.get(caller, upload.fingerprint);
  }

  async remove(caller: Caller, prefix: string): Promise<void> {
    const found = await this.get(caller, prefix);
    await this.store.transaction(async (tx) => {
      if (deleteRouteCertificate(tx, getProject(tx, found.project).id, found.fingerprint))
        tx.emit(certificateEvent(caller, 'deleted', found));
    });
  }

  /** Ends the back-off of a host. The rate limits still hold. */
  async retry(caller: Caller, host: string): Promise<RouteCheck> {
    const choice = await this.store.read(presentChoice);
    const plan = await this.index.use((rows) => {
      const hosts = hostsWithWildcards(rows, [host], choice).filter(({ project }) => project === caller.project);
      return this.store.readNow((view) => planOrders(view, hosts, choice.nowMs)).get(host);
    });
    if (plan === undefined) {
      const list = { label: 'List the routes', command: shellCommand('incus', 'route', 'list', '--project', caller.project) };
      throw invalid(`Project ${quote(caller.project)} has no route with this host`, because('invalid-value', 'host', list));
    }
    const last = plan.need === 'order' ? plan.last : undefined;
    if (last?.state === 'failed')
      await this.store.transaction(async (tx) => {
        requireRights(tx, caller.requestor);
        markMended(tx, last.id);
      });
    return this.index.use((rows) => this.store.readNow((view) => certificateChecks(view, rows, [host], choice.nowMs)(host)));
  }

  /** Clients can be given it before the first route exists. */
  async ca(): Promise<RouteCa> {
    return { certificate: await currentCaCertificate(this.store) };
  }
}

const listIn = ({ project }: Caller): RemedyAction => ({
  label: 'List the certificates',
  command: shellCommand('incus', 'route', 'certificate', 'list', '--project', project),
});

function describeCertificates(rows: RouteRows, certificates: readonly RouteCertificateRecord[], choice: Choice): RouteCertificate[] {
  const hosts = new Set(certificates.flatMap(({ names }) => names.flatMap((name) => [...rows.hostsOf(name)])));
  const users = hostsByCertificate(routedHosts(rows, hosts, choice));
  return certificates
    .filter((one) => one.source !== 'cluster' || users.has(one.id))
    .map((one) => {
      const { fingerprint, project, names, source, issuer, expiresMs } = one;
      return {
        fingerprint,
        project,
        names,
        source,
        issuer,
        expires_at: new Date(expiresMs).toISOString(),
        used_by: users.get(one.id) ?? [],
      };
    });
}
