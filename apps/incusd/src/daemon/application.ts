import type { RequestListener } from 'node:http';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { TLSSocket } from 'node:tls';
import { AuditTrail } from '../identity/audit/audit-trail.js';
import { AuditJournal } from '../identity/audit/journal.js';
import { Authority } from '../core/access/authority.js';
import { ReplicatedTrust } from '../core/access/replicated-trust.js';
import { DaemonModule, type Foundation } from './daemon.module.js';
import { EventHub } from '../core/events/event-hub.js';
import { eventsRoute } from '../core/events/events.upgrade.js';
import type { ServerConfig } from '../core/http/cross-site.js';
import { FullDiskRequests } from '../core/http/full-disk-requests.js';
import { moveProofToHeader } from '../core/http/login-proof.js';
import { BrowserLogins } from '../identity/browser/browser-logins.js';
import { Logins } from '../identity/logins.js';
import type { Handlers } from '../core/http/listeners.js';
import { isTrustedProxy } from '../core/http/proxy-protocol.js';
import { type Answered, createHttpApp, type HttpApp } from '../core/http/server.js';
import { RepeatedRequests } from '../core/http/repeated-requests.js';
import { Upgrades } from '../core/http/upgrades.js';
import { listenToLog } from '../core/log.js';
import { FailureDetector } from '../core/member/failure-detector.js';
import { MemberRouter } from '../core/member/member-router.js';
import { Peers } from '../core/member/peers.js';
import { DaemonMetrics } from '../monitoring/metrics/daemon-metrics.js';
import { OperationsService } from '../core/operations/operations.service.js';
import { ServerConfigService } from '../server/server-config.service.js';
import { PeerEvents } from '../cluster/peers/peer-events.js';
import { fingerprintOf } from '../core/http/identify.js';
import { Strangers } from '../core/http/strangers.js';
import { Traffic } from '../core/http/traffic.js';
import { isPortOpen } from '../core/member/open-port.js';
import { ClockRecordFile } from '../core/member/clock-record.js';
import { clocksOf } from '../core/member/member-clocks.js';
import { TrustedClock } from '../core/member/trusted-clock.js';
import { LocalAdministrators } from '../identity/browser/local-administrators.js';
import { LoginRenewals } from '../identity/browser/login-renewals.js';

/** What is there before the application: the member's files, its identity and the open database. */
export type Base = Pick<
  Foundation,
  'settings' | 'log' | 'store' | 'local' | 'lifecycle' | 'certificate' | 'identity' | 'logs' | 'memberName' | 'thisMember' | 'reserve'
>;

export interface Application extends Pick<Foundation, 'events' | 'peers'> {
  readonly http: HttpApp;
  /** For every listener. */
  readonly handlers: Handlers;
  readonly config: ServerConfig;
  readonly router: MemberRouter;
  readonly failureDetector: FailureDetector;
  readonly peerEvents: PeerEvents;
  readonly traffic: Traffic;
}

/** Puts the daemon together: what is common to the program and to tests of the whole. Nothing listens or runs yet. */
export async function createApplication(base: Base): Promise<Application> {
  const { settings, log, store, lifecycle, certificate, identity, thisMember } = base;
  const events = new EventHub(base.memberName);
  const isHeard = (): boolean => events.hasListener('logging');
  listenToLog(log, isHeard, (message) => events.publish('logging', '', message));
  store.watch((commit) => events.commit(commit), { onGap: () => events.skipped() });
  const authority = await Authority.load({ certificate: settings.paths.authority, revocations: settings.paths.revocations });
  if (authority !== undefined) log.info('accepting only certificates signed by server.ca');
  const failureDetector = new FailureDetector(
    () => store.log.status(),
    (member) => isPortOpen(store, member),
  );
  const router = new MemberRouter(store, thisMember, certificate, identity, failureDetector);
  const peers = new Peers(store, thisMember, router, failureDetector);
  const file = new ClockRecordFile(join(settings.paths.databases, 'clock.json'));
  const trustedClock = new TrustedClock({ file, others: clocksOf(peers), log });
  const trust = new ReplicatedTrust(store, log, authority, () => trustedClock.latestMs());
  const config: ServerConfig = () => http.nest.get(ServerConfigService).values();
  const administrators = (): LocalAdministrators => http.nest.get(LocalAdministrators);
  const browsers = new BrowserLogins(store, trust, () => trustedClock.latestMs(), new LoginRenewals(store, trust, log), administrators);
  const logins = new Logins(store, trust, browsers, log, trustedClock);
  const operations = (): OperationsService => http.nest.get(OperationsService);
  const auditor = new AuditTrail({
    ...{ store, log, trustedClock, memberName: base.memberName },
    journal: new AuditJournal(join(settings.paths.databases, 'audit.pending'), settings.paths.sidecar, log),
    operation: (id) => (operations().has(id) ? operations().get(id) : undefined),
  });
  const fullDisk = new FullDiskRequests(store, base.reserve, (id) => (operations().has(id) ? operations().get(id).done : undefined));
  const strangers = new Strangers();
  const upgrades = new Upgrades(trust, lifecycle, { router, config, credentials: logins, auditor, fullDisk, strangers });
  upgrades.register(eventsRoute(events, store));
  let metrics: DaemonMetrics | undefined;
  const measured = (): DaemonMetrics => (metrics ??= http.nest.get<DaemonMetrics, DaemonMetrics>(DaemonMetrics));
  const onAnswer = (answer: Answered): void => measured().noteAnswer(answer);
  const peerEvents = new PeerEvents(store, events, peers, log);
  const isWorkHere = (id: string): boolean => operations().has(id) && operations().get(id).isWork && !operations().get(id).isFinal;
  const traffic = new Traffic(
    (id) => isWorkHere(id) || peerEvents.isRunning(id),
    (id) => peerEvents.follow(id),
  );
  const module = DaemonModule.of({ ...base, events, upgrades, peers, trustedClock, trust, logins, auditor });
  const http: HttpApp = await createHttpApp({
    ...{ module, log, lifecycle, trust, upgrades, router, config, auditor, onAnswer, fullDisk, traffic, strangers },
    memberName: () => (thisMember.isClustered ? thisMember.name : undefined),
    credentials: logins,
    store,
    repeated: new RepeatedRequests(store, thisMember, peers, router),
  });
  const routing = (request: never, response: never): void => {
    measured().noteWork();
    strangers.serve(request, response);
    moveProofToHeader(request);
    http.fastify.routing(request, response);
  };
  const handlers = {
    request: routing,
    accepted: (socket: Socket) => strangers.accept(socket),
    connection: (socket: Socket) => {
      // A burst of connections from other members must not count while their requests wait.
      if (socket instanceof TLSSocket && trust.isMember(fingerprintOf(socket))) strangers.admit(socket);
    },
    isTrustedProxy: (address: string) => isTrustedProxy(config, address),
    upgrade: (request: never, socket: never, head: never) => {
      moveProofToHeader(request);
      void upgrades.dispatch(request, socket, head, routing as RequestListener);
    },
  };
  return { events, peers, http, handlers: traffic.observe(handlers as never), config, router, failureDetector, peerEvents, traffic };
}
