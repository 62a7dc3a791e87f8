import 'reflect-metadata';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { CLUSTER_NOT_ASKED } from '@incus/api/cluster/majority.js';
import { RELEASE } from '@incus/api/server/release.js';
import { LocalStore, storedLogFolder } from '@incus/db/local/local-store.js';
import { followSchemaLocally } from '@incus/db/store/schema-watch.js';
import { Store, type StoreOptions } from '@incus/db/store/store.js';
import { storedFormerNodes, storedPeers } from '@incus/db/repositories/cluster/stored-peers.js';
import { Fault, messageOf } from '@incus/base/fault.js';
import { closeProcessBroker, openProcessBroker, untilBrokerEnds } from '@incus/drivers/host/helpers/brokers.js';
import { sidecarAgent } from '@incus/drivers/host/helpers/sidecar-agent.js';
import { supervisor } from '@incus/drivers/host/helpers/supervisor.js';
import { sandbox } from '@incus/drivers/host/programs/process.js';
import { HandedListeners } from '@incus/drivers/host/sockets/handed-listeners.js';
import { ServiceManager } from '@incus/drivers/host/programs/service-manager.js';
import { activateIfNeeded } from './daemon/activation.js';
import { createApplication } from './daemon/application.js';
import { clock } from './core/clock.js';
import { processTerminal } from './daemon/cluster-log/recovery-commands.js';
import { runClusterCommand } from './daemon/cluster-log/cluster-log.js';
import { applyStagedRecovery } from './daemon/cluster-log/staged-recovery.js';
import { type Flags, readSettings, type Settings } from './core/config/settings.js';
import { AddressBook, formerHere, knownHere } from './cluster/log/address-book.js';
import { AfterMaintenance } from './cluster/log/after-maintenance.js';
import { recoverInterruptedJoin } from './cluster/join/interrupted-join.js';
import { DismissalWatch } from './cluster/log/farewell.js';
import { takeKeptContent } from './cluster/members/kept-content.js';
import { MemberLogs } from './cluster/log/member-log.js';
import { RaftNodesMirror } from './cluster/log/raft-nodes-mirror.js';
import { RecoveryFollower } from './cluster/recovery/recovery-follower.js';
import { refuseGivenUpLog, renewLog } from './cluster/recovery/renewed-log.js';
import { RolesReconciler } from './cluster/log/roles.reconciler.js';
import { DiskReserve } from './core/member/disk-reserve.js';
import { ThisMember } from './core/member/this-member.js';
import { createOtherDirectories, createSystemDirectories } from './core/config/state-tree.js';
import { EarlyAnswers } from './core/http/early-answers.js';
import { listenUnix, refuseSecondDaemon } from './core/http/listeners.js';
import { Lifecycle } from './core/lifecycle.js';
import type { Log } from './core/log.js';
import { clusterFiles, finishReplacement, loadCertificate, loadOrCreateCertificate, ShownCertificate } from './core/member/certificate.js';
import { applyGlobalPatch } from './server/database-patch.js';
import { openMemberFormats } from './core/config/format-file.js';
import { refuseForeignState } from './core/config/foreign-state.js';
import { USAGE } from './daemon/usage.js';
import { VERSION } from './core/config/version.js';
import { startFeatures, stopGuestsBeforeStart } from './daemon/start-order.js';
import { stopFeatures } from './core/stop-steps.js';
import { type MemberPhase, noteOf } from './core/member/presence.js';
import { ShutdownEvacuation } from './cluster/evacuation/shutdown-evacuation.js';
import { drain } from './daemon/drain.js';
import { HttpsListener } from './server/https-listener.js';
import { commitChecks } from './daemon/commit-checks.js';
import { limitProjectRows } from '@incus/db/repositories/admission/project-rows.js';
import { existsSync } from '@incus/drivers/host/lanes/blocking.js';
import { writeFile } from '@incus/drivers/host/lanes/files.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { OwnPresence } from './core/member/own-presence.js';
import { nameLookups } from '@incus/drivers/host/network/name-lookups.js';
import { userNames } from '@incus/drivers/host/sockets/user-names.js';
import { prepareLease } from '@incus/drivers/instance/lease/lease-file.js';
import { isLaneFault } from '@incus/drivers/host/lanes/lane.js';
import { ProcessOutput } from './daemon/process-output.js';
import { stopOnUncaughtErrors } from './daemon/uncaught-errors.js';

/** Whatever still runs at a stop gets this long to finish. */
const DRAIN_MS = 5_000;
/** Who asked for the stop gets the answer. */
const LAST_REPLY_MS = 20;
const HELPERS_END_MS = 2_000;
/** While a whole cluster starts at once, leaders come and go for some time. */
const START_PATIENCE_MS = 60_000;
/** So often a member that starts without a majority looks whether it is to stop. */
const MAJORITY_MS = 1_000;
/** Clients that the service manager has queued wait this long for a majority, before they are told that there is none. */
const QUEUED_PATIENCE_MS = 5_000;
/** HTTPS clients that were queued during a restart are refused if the start takes longer. */
const QUEUED_HTTPS_MS = 30_000;

/** systemd starts the daemon again after this exit status, with its sockets. */
const RESTART_STATUS = 75;

const output = new ProcessOutput();

// Not awaited here: the bundle is a script, which V8 can keep compiled.
void run(process.argv.slice(2));

async function run(given: readonly string[]): Promise<void> {
  // The command line runs `incusd admin cluster`.
  const [subcommand, ...rest] = given[0] === 'admin' ? given.slice(1) : given;
  try {
    if (subcommand === 'cluster') {
      const { paths } = readSettings({}, process.env);
      // The files of these commands hold the database, and no daemon may have set the modes of their directories yet.
      process.umask(0o077);
      const raft = join(paths.databases, storedLogFolder(paths.localDatabase));
      process.exitCode = await runClusterCommand(rest, { ...paths, raft }, processTerminal);
    } else if (subcommand === 'activateifneeded') {
      const { paths } = readSettings({}, process.env);
      const isTold = rest.includes('--debug') || rest.includes('-d');
      await activateIfNeeded(paths, (line) => void (isTold && process.stderr.write(`${line}\n`)));
    } else {
      await runDaemon(readFlags(process.argv.slice(2)));
    }
  } catch (error) {
    // What is expected to go wrong says what to do; the rest is for us.
    output.exit(1, error instanceof Error && !(error instanceof Fault) ? (error.stack ?? error.message) : messageOf(error));
  }
}

/** The whole life of a daemon, from top to bottom. */
async function runDaemon(given: Flags): Promise<void> {
  const settings = readSettings(given, process.env);
  // Do not keep the caller's umask: containers, dnsmasq and everything else that the daemon starts inherit it.
  process.umask(0o022);
  // The working directory may be deleted while the daemon runs. Worker threads and rsync would then fail to start.
  process.chdir('/');
  sandbox.ownFolders = [settings.paths.dir, settings.paths.run, settings.paths.logs, settings.paths.cache];
  if (!settings.fake && !existsSync(settings.paths.sidecar))
    throw new Fault('unavailable', 'The program incus-sidecar is missing. Reinstall the package, or set INCUS_SIDECAR to its path');
  const log = await output.openLog(settings);
  nameLookups.install();
  const lifecycle = new Lifecycle();
  const serviceManager = new ServiceManager(settings.notifySocket, (message) => log.warn(message));
  for (const signal of ['SIGTERM', 'SIGINT'] as const) process.on(signal, () => lifecycle.requestStop({ force: false, host: false }));
  // Sent by init systems when power is about to fail.
  process.on('SIGPWR', () => lifecycle.requestStop({ force: false, host: true }));
  stopOnUncaughtErrors(log, () => output.exit(70));

  await nameProcess(log);
  const listeners = new HandedListeners(settings.handed, serviceManager);
  clock.after(QUEUED_HTTPS_MS, () => listeners.release());
  const early = new EarlyAnswers(settings.handedSocket, () => `Daemon is starting up${lifecycle.reason}`);
  // Where systemd listens itself, the lock of the database keeps a second daemon out.
  if (settings.handedSocket === undefined) await refuseSecondDaemon(settings.paths.socket);
  refuseForeignState(settings.paths.dir);
  await createSystemDirectories(settings.paths);
  await openMemberFormats(settings.paths, log);
  await openLanes(settings);
  await createOtherDirectories(settings.paths).catch((error: unknown) => {
    if (!isLaneFault(error)) throw error;
    log.warn({ err: error }, 'starting although a directory of the daemon does not answer');
  });
  supervisor.warn = ({ kind, name, device, reason }, message) => log.warn({ helper: kind, owner: name, device, reason }, message);
  if (!settings.fake) {
    await openBroker(settings, log);
    await sidecarAgent.open(settings.paths.sidecar);
  }
  void userNames.learn(process.geteuid?.() ?? 0);
  const { paths } = settings;
  finishReplacement(clusterFiles(paths));
  await applyStagedRecovery(paths, log);
  const ownFiles = { certificate: paths.serverCertificate, key: paths.serverKey };
  const identity = new ShownCertificate(await loadOrCreateCertificate(ownFiles, settings.hostName));
  const reserve = new DiskReserve(paths, log);
  reserve.prepare();
  const local = await reserve.opening(() => LocalStore.open(paths.localDatabase, clock.nowMs()));
  openLease(settings, log);
  // It may have to wait for others, to answer or to be upgraded, and nothing runs yet that would have to be stopped.
  const leave = (): void => output.exit(0);
  lifecycle.stopping.addEventListener('abort', leave);
  await recoverInterruptedJoin(local, paths, identity, log);
  const isAlone = local.logPlace().listen === '';
  const shared = isAlone ? undefined : await loadCertificate(clusterFiles(paths));
  const certificate = new ShownCertificate(shared ?? identity);
  const logs = new MemberLogs(paths.databases, identity, log, (fault) => {
    // What it cannot recover from by itself says what to do, also to whoever asks the service manager.
    const isLasting = fault.kind === 'precondition';
    const outcome = isLasting ? fault.message : 'the cluster log failed: the daemon stops and recovers at its next start';
    log.fatal({ err: fault, ...fault.detail }, outcome);
    output.exit(70, isLasting ? outcome : undefined);
  });
  await logs.beginIfNew(local.logPlace(), paths.database);
  const memberName = (): string => thisMember.name;
  const openStore = async (): Promise<Store> => {
    refuseGivenUpLog(paths, local.logPlace());
    const former = formerHere(local, storedFormerNodes(paths.database));
    const opened = await logs.open(local.logPlace(), knownHere(local, storedPeers(paths.database)), former);
    const { cluster } = opened.identity;
    const about = { location: memberName, note: noteOf('starting'), checks: commitChecks(settings), quota: limitProjectRows() };
    return Store.open({ path: paths.database, log: opened.log, cluster, nowMs: clock.nowMs(), ...about, ...told(lifecycle, log) });
  };
  const store = await reserve.opening(openStore).catch(async (error: unknown) => {
    await renewLog(error, { local, paths, identity, logs, log });
    return openStore();
  });
  lifecycle.stopping.removeEventListener('abort', leave);
  followSchemaLocally(store, local, clock.nowMs);
  // Only a daemon that serves can stop the instance that filled its disk.
  const endReserveUse = reserve.use(store);
  const thisMember = new ThisMember(store, () => store.log.status().self);
  const addressBook = new AddressBook(store, local, log);
  addressBook.start();
  const follower = new RecoveryFollower(store, addressBook, { local, paths, identity, logs, log });
  follower.start();
  lifecycle.objection = () => follower.objection();
  const dismissalWatch = new DismissalWatch(store, lifecycle.objection, log);
  dismissalWatch.start();
  const afterMaintenance = new AfterMaintenance(store, local, logs, log);
  afterMaintenance.start();
  const base = { settings, log, store, local, lifecycle, certificate, identity, logs, memberName, thisMember, reserve };
  const { http, handlers, peers, router, failureDetector, config, peerEvents, traffic } = await createApplication(base);
  failureDetector.start(store);
  const numberOf = (key: 'cluster.max_voters' | 'cluster.max_standby'): number => Number(config().text(key));
  const roles = new RolesReconciler(store, peers, () => numberOf('cluster.max_voters'), log);
  const mirror = new RaftNodesMirror(store, local, thisMember, () => numberOf('cluster.max_standby'), log);
  const { handedSocket: handed } = settings;
  await early.close();
  const socket = await listenUnix(settings.paths.socket, settings.group, handlers, { certificate, handed });
  if (!(await majorityIsThere(store, lifecycle, log, handed === undefined ? 0 : QUEUED_PATIENCE_MS))) {
    if (lifecycle.stopRequest.host) {
      serviceManager.takesLong();
      await stopGuestsBeforeStart(http.nest);
    }
    lifecycle.end();
    await clock.sleep(LAST_REPLY_MS);
    log.info('stopped while waiting for other members');
    await store.close();
    return output.exit(0);
  }
  addressBook.caughtUp();
  follower.caughtUp();
  store.readPatienceMs = START_PATIENCE_MS;
  await takeKeptContent(paths, { store, thisMember, identity, log });
  await applyGlobalPatch(paths, store, log);
  const https = http.nest.get(HttpsListener);
  https.adopt(listeners);
  const features = await startFeatures(http.nest, handlers);
  lanes.hasStarted = true;
  listeners.release();
  roles.start();
  mirror.start();
  peerEvents.start();
  store.readPatienceMs = 0;
  endReserveUse();
  const evacuation = http.nest.get(ShutdownEvacuation);
  lifecycle.beforeHostStop = () => {
    if (!evacuation.isWanted) return undefined;
    serviceManager.takesLong();
    return evacuation.run();
  };
  lifecycle.ready();
  const presence = new OwnPresence(store);
  presence.start();
  const announce = (phase: MemberPhase): void => presence.announce(phase);
  announce('serving');
  serviceManager.ready();
  log.info({ version: VERSION, release: RELEASE, pid: process.pid, dir: settings.paths.dir }, 'ready');

  await stopRequested(lifecycle);
  log.info('stopping');
  announce(lifecycle.phase === 'draining' ? 'draining' : 'stopping');
  if (lifecycle.stopRequest.isClusterWide === true) serviceManager.stopping();
  serviceManager.takesUpTo(settings.restartPatienceMs);
  await roles.handOver();
  const stopAccepting = (): void => {
    https.leaveToSuccessor();
    // New clients wait for the next daemon, in the queue of the service manager's socket.
    if (handed !== undefined) socket.stopAccepting();
  };
  const drained = { traffic, lifecycle, announce, stopAccepting, tellMembers: () => peers.sayGoodbye({ isRestart: true }) };
  const outcome = lifecycle.phase === 'draining' ? await drain({ ...drained, patienceMs: settings.restartPatienceMs }) : 'abandoned';
  if (outcome === 'interrupted') log.warn('stopping although clients are still at work; INCUS_RESTART_TIMEOUT sets how long to wait');
  if (outcome === 'abandoned' || lifecycle.stopRequest.host) {
    announce('stopping');
    if (lifecycle.stopRequest.host) serviceManager.takesLong();
    await peers.sayGoodbye({ isRestart: false });
  }
  lifecycle.drained();
  if (lifecycle.stopRequest.host) traffic.endFileWrites();
  peerEvents.stop();
  mirror.stop();
  dismissalWatch.stop();
  follower.stop();
  afterMaintenance.stop();
  addressBook.stop();
  await stopFeatures(features, lifecycle.stopRequest, DRAIN_MS);
  lifecycle.end();
  await clock.sleep(LAST_REPLY_MS);
  await socket.close();
  await http.nest.close();
  router.close();
  failureDetector.stop();
  presence.stop();
  await sidecarAgent.close();
  const brokerEnded = untilBrokerEnds();
  closeProcessBroker();
  await store.close();
  local.close();
  // What outlives the daemon for a moment looks like a crash to the service manager.
  await Promise.race([brokerEnded.then(() => lanes.endIdleHelpers()), clock.sleep(HELPERS_END_MS)]);
  log.info('stopped');
  if (lifecycle.stopRequest.restarts !== true) output.exit(0);
  else if (settings.notifySocket) output.exit(RESTART_STATUS);
  else output.startAgain();
}

/**
 * What features begin with has to be right: a member that starts first waits for the others, and answers 503 meanwhile.
 * @returns False if the daemon is asked to stop first.
 */
async function majorityIsThere(store: Store, lifecycle: Lifecycle, log: Log, lateAfterMs: number): Promise<boolean> {
  const lateAtMs = performance.now() + lateAfterMs;
  for (let isTold = false; ; isTold = true) {
    try {
      await store.caughtUp(MAJORITY_MS);
      lifecycle.waitingFor = '';
      return true;
    } catch (error) {
      if (!(error instanceof Fault) || error.kind !== 'unavailable') throw error;
      lifecycle.waitingFor = `${error.message.replace(`${CLUSTER_NOT_ASKED}: `, '')}. Waiting for a majority`;
      if (performance.now() >= lateAtMs) lifecycle.startsLate();
      if (!isTold && lifecycle.objection() === undefined) log.warn({ err: error }, 'waiting for other members');
    }
    if (lifecycle.stopping.aborted) return false;
  }
}

/** What goes on in the database without anybody asking. */
function told(lifecycle: Lifecycle, log: Log): Pick<StoreOptions, 'onWaiting' | 'onBackground'> {
  let waitsFor = '';
  return {
    onWaiting: (members) => {
      lifecycle.waitingFor = `${members.join(', ')} must be upgraded to the same version first`;
      if (members.join() !== waitsFor) log.warn({ members }, 'waiting for other members to be upgraded');
      waitsFor = members.join();
    },
    onBackground: (error) => log.error({ err: error }, 'could not record the version of this member'),
  };
}

/** For `pgrep -x incusd`. `process.title` would also overwrite the command line, from which `lxd-to-incus` starts a daemon again. */
async function nameProcess(log: Log): Promise<void> {
  await writeFile('/proc/self/comm', 'incusd').catch((error: unknown) => log.warn({ err: error }, 'could not set the process name'));
}

/** A daemon on fake drivers may have no sidecar, or a test may watch its calls of `node:fs`. */
async function openLanes({ paths, fake }: Settings): Promise<void> {
  if (fake && (process.env['INCUS_FAKE_LANES'] === '0' || !existsSync(paths.sidecar))) return;
  lanes.hasStarted = false;
  await lanes.open({
    sidecar: paths.sidecar,
    pools: paths.storagePools,
    system: [paths.databases, paths.run, paths.devices, paths.networks],
    plain: [paths.logs, paths.cache],
    lockFile: join(paths.run, 'lanes.lock'),
  });
}

/** A full disk or a full `/run` must not keep the daemon from starting. */
function openLease({ paths }: Settings, log: Log): void {
  try {
    prepareLease(paths.run, paths.leaseMemory);
  } catch (error) {
    log.warn({ err: error }, 'could not keep the lease in memory; it stays on the system disk');
  }
}

/** Without it programs are started by forking the daemon, which stands still meanwhile: slower, nothing else. */
async function openBroker({ paths }: Settings, log: Log): Promise<void> {
  try {
    await openProcessBroker(paths.sidecar, join(paths.run, 'broker.socket'));
  } catch (error) {
    log.warn({ err: error }, 'could not start the process broker; the daemon starts programs itself, which is slower');
  }
}

function stopRequested(lifecycle: Lifecycle): Promise<void> {
  return new Promise((resolve) => {
    if (lifecycle.stopping.aborted) resolve();
    else lifecycle.stopping.addEventListener('abort', () => resolve(), { once: true });
  });
}

/** The stock daemon's flags. An empty argument is ignored: upstream's test harness passes one. */
function readFlags(args: readonly string[]): Flags {
  try {
    const { values } = parseArgs({
      args: args.filter((argument) => argument !== ''),
      options: {
        group: { type: 'string' },
        logfile: { type: 'string' },
        verbose: { type: 'boolean', short: 'v' },
        debug: { type: 'boolean', short: 'd' },
        syslog: { type: 'boolean' },
        fake: { type: 'boolean' },
        version: { type: 'boolean' },
        help: { type: 'boolean', short: 'h' },
      },
    });
    if (values.version === true) finish(VERSION);
    if (values.help === true) finish(USAGE);
    return values;
  } catch (error) {
    process.stderr.write(`Error: ${messageOf(error)}\n\n${USAGE}\n`);
    process.exit(1);
  }
}

function finish(text: string): never {
  process.stdout.write(`${text}\n`);
  process.exit(0);
}
