import { dirname, join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { run } from '../../host/programs/process.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import { startCommands } from '../nics/host-interface.js';
import { requireLease } from '../lease/member-lease.js';
import { chmod, rm, stat, writeFile } from '../../host/lanes/files.js';
import { change, runStep, tolerating } from '../../host/lanes/steps.js';
import { FENCE_MARKS } from '../lease/guest-marks.js';
import { BPFFS_ERRORS, renderLxcConfig, type LxcConfigInput, type LxcFiles } from './lxc-config.js';
import { type HostFacts, lackOfInterception } from './lxc-host.js';
import { limitsOfInit } from './confinement-record.js';
import { interceptionPolicy, interceptionRules } from './interception.js';
import { diskThrottles, throttleSettings } from './disk-throttles.js';
import { ROOT_IS_FULL, withUnpinnedRoot } from './full-root.js';
import { cgroupSettings } from './lxc-limits.js';
import { errorsIn, logLevelOf, readLog, toolErrorsIn } from './lxc-log.js';
import { OutputLog, outputLimits } from './output-log.js';
import { guardRules, needsGuard, PRIVATE_DISKS, privateDisks } from './privilege-guard.js';
import { asksForFilter, seccompProfile } from './seccomp-profile.js';
import { type ApplicationFiles, applicationFilesOf } from './application-files.js';
import { dhcpCommand, dhcpComplaint, saveDhcpCommand } from './application-network.js';

export interface LxcPaths {
  /** INCUS_DIR/run: a directory per instance with its configuration and run files. */
  readonly runDir: string;
  /** INCUS_DIR/logs: a directory per instance. */
  readonly logDir: string;
  /** INCUS_DIR/containers: what LXC tools get as `-P`. */
  readonly lxcPath: string;
  /** INCUS_DIR/devices: a directory per instance, for what is made for its mounts. */
  readonly devicesDir: string;
  readonly sidecarPath: string;
  /** For compiled AppArmor profiles. Default: a directory in `runDir`. */
  readonly profileCacheDir?: string;
}

export interface InstanceFiles extends LxcFiles {
  readonly dir: string;
  readonly config: string;
  readonly logFile: string;
  readonly filterCache: string;
  /** Exists if the container was started with system call interception. The sidecar knows these names too. */
  readonly interceptPolicy: string;
  readonly interceptRecord: string;
  readonly interceptLog: string;
  /** Names of the delegated ZFS datasets. */
  readonly datasets: string;
  /** What the tool that starts the container wrote to stderr. */
  readonly startLog: string;
}

export function filesOf(paths: LxcPaths, key: string): InstanceFiles {
  const dir = join(paths.runDir, key);
  const logs = join(paths.logDir, key);
  return {
    dir,
    config: join(dir, 'lxc.conf'),
    filterCache: join(dir, 'seccomp.bpf'),
    interceptPolicy: join(dir, 'intercept.policy'),
    interceptRecord: join(dir, 'intercept.pid'),
    interceptLog: join(logs, 'intercept.log'),
    datasets: join(dir, 'datasets'),
    startLog: join(logs, 'lxc-start.log'),
    sidecarPath: paths.sidecarPath,
    runDir: paths.runDir,
    logFile: join(logs, 'lxc.log'),
    consoleLogFile: join(logs, 'console.log'),
    seccompProfile: join(dir, 'seccomp'),
  };
}

/** A file in the run directory, which `state-terms.ts` writes after the start. */
export const START_TERMS = 'terms.json';

/** Time for LXC to set a container up, in milliseconds; a start takes about 40. */
const START_WAIT_MS = 60_000;
const TOO_SLOW = `The container did not start within ${START_WAIT_MS / 1000} s. Check the load of the server, its disks and any hooks in raw.lxc`;

/**
 * How often a start is tried. LXC names cgroups after the instance, so a second daemon on this host that stops an instance of the same name
 * removes the cgroup that LXC has just created for ours. The kernel reports ENOENT if the cgroup was gone before LXC opened its file, and
 * ENODEV if it was removed after that.
 */
const TRIES_MAX = 5;
const GROUP_TAKEN_AWAY = /No such (file or directory|device) - Failed to enter cgroup/;

/** The CPUs and the devices of the host that the container may use. */
interface Grants extends Required<Pick<LxcConfigInput, 'cpuset' | 'mountedDevices'>> {
  /** For a restore: returns the path of the configuration that LXC starts instead of the container's. */
  readonly standIn?: ((input: LxcConfigInput) => Promise<string>) | undefined;
}

/**
 * Writes what a start needs and starts the container. Returns when its init process runs.
 * @throws Fault `internal` with LXC's reason. The caller cleans up.
 */
export async function startContainer(paths: LxcPaths, facts: HostFacts, spec: ContainerSpec, given: Grants): Promise<void> {
  for (let tries = 1; ; tries++) {
    let failure = await tryToStart(paths, facts, spec, given);
    if (failure?.errors.some((error) => ROOT_IS_FULL.test(error)) === true)
      failure = await withUnpinnedRoot(paths.devicesDir, spec, (unpinned) => tryToStart(paths, facts, unpinned, given));
    if (failure === undefined) return;
    const { exitCode, stderr, errors } = failure;
    if (tries < TRIES_MAX && errors.some((error) => GROUP_TAKEN_AWAY.test(error))) continue;
    const reason = errors[0] === undefined ? '' : `: ${errors[0]}`;
    throw new Fault('internal', `Failed to run: lxc-start: exit status ${exitCode}${reason}`, { stderr, errors });
  }
}

interface FailedStart {
  readonly exitCode: number;
  readonly stderr: string;
  readonly errors: readonly string[];
}

async function tryToStart(
  paths: LxcPaths,
  facts: HostFacts,
  spec: ContainerSpec,
  { cpuset, mountedDevices, standIn }: Grants,
): Promise<FailedStart | undefined> {
  const files = await prepareFiles(paths, facts, spec);
  const limits = [...cgroupSettings(spec.config, facts), ...throttleSettings(new Map(), await diskThrottles(spec), facts)];
  const commands = new Map<string, readonly string[]>();
  for (const nic of spec.nics) commands.set(nic.device, await startCommands(nic));
  const input = { spec, host: facts, files, limits, cpuset, hostCommands: commands, mountedDevices };
  const application = spec.init.application === undefined ? undefined : applicationFilesOf(paths, spec.key);
  const networkCommand =
    application === undefined || spec.sharedNetwork !== undefined ? undefined : dhcpCommand(paths.sidecarPath, application, spec);
  if (application !== undefined && networkCommand !== undefined) await saveDhcpCommand(application, networkCommand);
  const outputCommand = outputCommandOf(paths, files, spec);
  const stampsCommand = application && stampsCommandOf(files, application);
  const whole = { ...input, networkCommand, outputCommand, stampsCommand };
  await writeFile(files.config, renderLxcConfig(whole), { mode: 0o640 });
  const started = (await standIn?.(whole)) ?? files.config;
  // Not in the configuration: with `lxc.log.file` there, the tool of LXC 6.0.4 leaves the log empty.
  const log = ['--logfile', files.logFile, '--logpriority', logLevelOf(spec.config, application !== undefined)];
  const tool = ['lxc-start', '--daemon', '-P', paths.lxcPath, '-n', spec.key, '-f', started, ...log] as const;
  const launch = [paths.sidecarPath, 'launch', asksForFilter(spec.config) ? files.filterCache : '-'] as const;
  const env = { PATH: process.env['PATH'] ?? '/usr/sbin:/usr/bin:/sbin:/bin' };
  // Last, because a slow disk may have held the steps above for longer than the lease lasts.
  if (spec.leaseEpoch !== undefined) requireLease(paths.runDir, spec.leaseEpoch);
  // An abort does not kill the tool: its forked children would still start the container.
  const { exitCode, stderr } = await run([...launch, ...tool], { env, timeoutMs: START_WAIT_MS, timeoutMessage: TOO_SLOW });
  if (exitCode === 0) return undefined;
  // What goes wrong before there is a log is only on stderr.
  await writeFile(files.startLog, stderr, { mode: 0o640 });
  const complaint = application === undefined ? '' : await dhcpComplaint(application);
  return { exitCode, stderr, errors: [...(complaint === '' ? [] : [complaint]), ...(await startErrors(files))] };
}

export const stampsCommandOf = (files: InstanceFiles, { stampsRecord }: ApplicationFiles): [string, ...string[]] => [
  files.sidecarPath,
  'stamps',
  dirname(files.consoleLogFile),
  stampsRecord,
];

function outputCommandOf(paths: LxcPaths, { consoleLogFile }: InstanceFiles, { key, init, config }: ContainerSpec): string[] | undefined {
  if (init.application?.hasTerminal !== false) return undefined;
  const { outputRecord, output } = applicationFilesOf(paths, key);
  return [paths.sidecarPath, 'output', outputRecord, output, consoleLogFile, String(outputLimits(config).fileBytes)];
}

/** Why the last start failed, most telling line first. Empty when it did not. */
export async function startErrors(files: Pick<InstanceFiles, 'dir' | 'logFile' | 'startLog'>): Promise<string[]> {
  const delegation = toolErrorsIn(await readLog(join(files.dir, BPFFS_ERRORS))).map((line) => `BPF token delegation: ${line}`);
  const errors = [...delegation, ...errorsIn(await readLog(files.logFile))];
  return errors.length > 0 ? errors : toolErrorsIn(await readLog(files.startLog));
}

/** The logs may have a disk of their own. */
async function prepareLogs(paths: LxcPaths, files: InstanceFiles, spec: ContainerSpec): Promise<void> {
  if (spec.init.application !== undefined) {
    await new OutputLog(files.consoleLogFile).beginRun(outputLimits(spec.config));
    await rm(applicationFilesOf(paths, spec.key).dhcpLog, { force: true });
  }
  await runStep(
    change.mkdir(join(paths.logDir, spec.key), { recursive: true, mode: 0o700 }),
    ...[files.startLog, files.consoleLogFile, `${files.consoleLogFile}.1`].map((path) => change.rm(path, { force: true })),
    tolerating('ENOENT', change.rename(files.logFile, `${files.logFile}.old`)),
  );
}

async function prepareFiles(paths: LxcPaths, facts: HostFacts, spec: ContainerSpec): Promise<InstanceFiles> {
  const usual = filesOf(paths, spec.key);
  const files = spec.stageCommand === undefined ? usual : { ...usual, stageScript: join(usual.dir, 'stage.sh') };
  const wanted = spec.privileged ? [] : interceptionRules(spec.config);
  const rules = wanted.length > 0 && lackOfInterception() === undefined ? wanted : [];
  const guards = needsGuard(spec) ? guardRules(spec, lackOfInterception() === undefined) : [];
  const profile = seccompProfile(spec.config, spec.architecture, rules, facts.hiddenCalls, guards);
  // raw.seccomp and the lists of system calls can leave nothing to intercept.
  const intercepts = rules.length + guards.length > 0 && /^\s*\w+\s+notify\b/m.test(profile ?? '');
  const policy = intercepts ? interceptionPolicy(spec.config) : undefined;
  const privateList = join(files.dir, PRIVATE_DISKS);
  await prepareLogs(paths, files, spec);
  // Files of the previous run must not be mistaken for those of this run.
  const stale = [
    ...['init', 'confinement', ...FENCE_MARKS, 'leased', 'intercept.socket', 'output.pid', BPFFS_ERRORS, START_TERMS].map(
      (name) => `${files.dir}/${name}`,
    ),
    ...[files.filterCache, files.interceptPolicy, files.interceptRecord, files.datasets, privateList],
  ];
  const changes = [change.mkdir(files.dir, { recursive: true, mode: 0o700 }), ...stale.map((path) => change.rm(path, { force: true }))];
  changes.push(change.writeFile(join(files.dir, 'confinement.limits'), limitsOfInit(spec.init), { mode: 0o600 }));
  if (spec.leaseEpoch !== undefined) changes.push(change.writeFile(join(files.dir, 'leased'), spec.leaseEpoch));
  if (policy !== undefined) changes.push(change.writeFile(files.interceptPolicy, policy, { mode: 0o600 }));
  if (guards.length > 0) changes.push(change.writeFile(privateList, await privateDisks(spec), { mode: 0o600 }));
  if (profile !== undefined && files.seccompProfile !== undefined)
    changes.push(change.writeFile(files.seccompProfile, profile, { mode: 0o600 }));
  if (spec.stageCommand !== undefined && files.stageScript !== undefined)
    changes.push(change.writeFile(files.stageScript, `exec ${shellCommand(...spec.stageCommand)}\n`, { mode: 0o600 }));
  await runStep(...changes, change.mkdir(paths.lxcPath, { recursive: true, mode: 0o711 }));
  // Only the container's root passes through, and it does so as the host's root: LXC opens the tree before it drops ids.
  // A full volume may refuse even a change to the same mode.
  if (((await stat(spec.volumePath)).mode & 0o7777) !== 0o100) await chmod(spec.volumePath, 0o100);
  return profile === undefined ? { ...files, seccompProfile: undefined } : files;
}
