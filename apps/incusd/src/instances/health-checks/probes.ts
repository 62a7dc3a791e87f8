import { messageOf } from '@incus/base/fault.js';
import type { HealthProbe } from '@incus/api/instances/health-check.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { boundedOutcome, COMMAND_OUTPUT_BYTES_MAX } from './bounded-command.js';
import { askPort, type RunningGuest } from './port-reply.js';
import { runningEnvironment, runningUser } from '../oci/running-application.js';

export interface ProbedGuest extends RunningGuest {
  /** With its profiles. */
  readonly config: ConfigMap;
}

export interface ProbeResult {
  readonly passed: boolean;
  /** One line, such as `exit status 1`. */
  readonly message: string;
  /** Of a command: the beginning of what it printed. */
  readonly output: string;
}

const MESSAGE_LENGTH_MAX = 300;

/** The message may quote the guest. */
export const probeFailure = (message: string): ProbeResult => ({
  passed: false,
  message: message.slice(0, MESSAGE_LENGTH_MAX).replace(/[\s\p{Cc}]+/gu, ' '),
  output: '',
});

/** Runs the probes in order until one fails. It never rejects. @param signal Kills the probe that runs. */
export async function runProbes(guest: ProbedGuest, probes: readonly HealthProbe[], signal: AbortSignal): Promise<ProbeResult> {
  let result = probeFailure('cancelled');
  for (const probe of probes) {
    if (signal.aborted) return probeFailure('cancelled');
    const running = probe.kind === 'command' ? runCommand(guest, probe.command, signal) : reachPort(guest, probe, signal);
    result = await running.catch((error: unknown) => probeFailure(messageOf(error)));
    if (!result.passed) break;
  }
  return result;
}

/** As in Docker, the command of an application container runs as its user, in its working directory. */
async function runCommand(guest: ProbedGuest, command: readonly string[], signal: AbortSignal): Promise<ProbeResult> {
  const { driver, spec, handle, config } = guest;
  const { uid: user, gid: group, home } = await runningUser(spec, config);
  const defaults = { PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin', HOME: user === 0 ? '/root' : '/' };
  const session = await driver.exec(spec, handle, {
    command,
    environment: { ...defaults, ...(await runningEnvironment(spec, config, home)) },
    user,
    group,
    cwd: config['oci.cwd'] || '/',
    terminal: undefined,
  });
  session.stdin.end();
  const { status, output, isFlooding } = await boundedOutcome(session, signal);
  if (isFlooding) return { passed: false, message: `more than ${COMMAND_OUTPUT_BYTES_MAX / 2 ** 20} MiB of output`, output };
  return { passed: status === 0, message: `exit status ${status}${status === 127 ? ' (command not found)' : ''}`, output };
}

async function reachPort(guest: ProbedGuest, probe: Exclude<HealthProbe, { kind: 'command' }>, signal: AbortSignal): Promise<ProbeResult> {
  const { port } = probe;
  const headers = `Host: localhost:${port}\r\nUser-Agent: incus-healthcheck\r\nAccept: */*\r\nConnection: close\r\n`;
  const request = probe.kind === 'http' ? `GET ${probe.path} HTTP/1.1\r\n${headers}\r\n` : undefined;
  const reply = await askPort(guest, port, request, signal);
  if (request === undefined) return { passed: true, message: `port ${port}: connected`, output: '' };
  const status = /^HTTP\/1\.[01] (\d{3})\b/.exec(reply)?.[1];
  if (status === undefined) return probeFailure(`port ${port}: the reply is not HTTP`);
  return { passed: /^[23]/.test(status), message: `port ${port}: HTTP status ${status}`, output: '' };
}
