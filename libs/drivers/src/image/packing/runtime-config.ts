/**
 * `config.json` of an OCI image in Incus' format: an OCI runtime configuration beside `rootfs`. Users can upload any such file, so only the
 * process is read from it. Its mounts, hooks, devices, capabilities and paths are ignored.
 */
import { join } from 'node:path';
import { invalid, messageOf } from '@incus/base/fault.js';
import { ifPresent } from '../../host/files/if-present.js';
import { normalName, RUNTIME_CONFIG } from '../archive/archive-policy.js';
import { openArchive } from '../archive/archive-stream.js';
import { ConfinedTree } from '../archive/confined-tree.js';
import { TarReader } from '../archive/tar-reader.js';
import { lstat } from '../../host/lanes/files.js';

/** The HEALTHCHECK of a Docker image. Times are in nanoseconds; 0 stands for the default. */
export interface ImageHealthCheck {
  /** `CMD` and arguments, `CMD-SHELL` and a line, or `NONE`. */
  readonly test: readonly string[];
  readonly interval: number;
  readonly timeout: number;
  readonly startPeriod: number;
  readonly retries: number;
}

export interface RuntimeConfig {
  readonly command: readonly string[];
  /** How many words of the command are the image's ENTRYPOINT. Undefined: the image was converted by a server that does not record it. */
  readonly entrypointLength: number | undefined;
  readonly environment: Readonly<Record<string, string>>;
  /** Whether the image sets `HOME`. Undefined: it was converted by a server that replaces it by the home of the image's user. */
  readonly hasOwnHome?: boolean | undefined;
  readonly cwd: string;
  /** Where the image keeps data that should outlast it. */
  readonly volumes: readonly string[];
  /** The TCP ports of EXPOSE. */
  readonly ports: readonly string[];
  readonly uid: number;
  readonly gid: number;
  /** The supplementary groups of that user. */
  readonly groups: readonly number[];
  /** A name or a number; empty if the image does not say. */
  readonly stopSignal: string;
  readonly healthCheck: ImageHealthCheck | undefined;
}

/** Our annotation, with Docker's `Healthcheck` as JSON. The OCI formats have no field for it. */
export const HEALTH_CHECK_ANNOTATION = 'org.linuxcontainers.incus.x-healthcheck';
export const ENTRYPOINT_ANNOTATION = 'org.linuxcontainers.incus.x-entrypoint-length';
/** The paths of VOLUME, as a JSON array. */
export const VOLUMES_ANNOTATION = 'org.linuxcontainers.incus.x-volumes';
export const OWN_HOME_ANNOTATION = 'org.linuxcontainers.incus.x-own-home';
const STOP_SIGNAL_ANNOTATION = 'org.opencontainers.image.stopSignal';
const PORTS_ANNOTATION = 'org.opencontainers.image.exposedPorts';
/** An image may expose a range of thousands. */
const PORTS_MAX = 32;
const BYTES_MAX = 1024 * 1024;
const ID_MAX = 2 ** 32 - 2;

/** @returns Undefined for the volume of a system container. @throws Fault `invalid` */
export async function runtimeConfigOfVolume(volumePath: string): Promise<RuntimeConfig | undefined> {
  if ((await ifPresent(lstat(join(volumePath, RUNTIME_CONFIG)))) === undefined) return undefined;
  const file = await ConfinedTree.use(volumePath, (volume) => volume.readFile(RUNTIME_CONFIG, BYTES_MAX));
  return file === undefined ? undefined : parseRuntimeConfig(file.toString('utf8'));
}

/** @param metadataPath A unified image, or the metadata of a split one. @throws Fault `invalid` */
export async function runtimeConfigOfImage(metadataPath: string): Promise<RuntimeConfig | undefined> {
  const text = await runtimeConfigText(metadataPath);
  return text === undefined ? undefined : parseRuntimeConfig(text);
}

export async function runtimeConfigText(metadataPath: string): Promise<string | undefined> {
  const archive = await openArchive(metadataPath);
  try {
    const reader = new TarReader(archive.tar);
    for (let entry = await reader.next(); entry !== undefined; entry = await reader.next()) {
      if (normalName(entry.name) === RUNTIME_CONFIG)
        return (await reader.readWhole(BYTES_MAX, `${RUNTIME_CONFIG} of the image`)).toString('utf8');
    }
    return undefined;
  } finally {
    archive.close();
  }
}

/** @throws Fault `invalid` */
export function parseRuntimeConfig(json: string): RuntimeConfig {
  try {
    const root = objectOf(JSON.parse(json), 'the file');
    const [process, annotations] = [objectOf(root['process'], 'process'), objectOf(root['annotations'], 'annotations')];
    const user = objectOf(process['user'], 'process.user');
    const check = textOf(annotations[HEALTH_CHECK_ANNOTATION], 'the health check');
    const length = textOf(annotations[ENTRYPOINT_ANNOTATION], 'the length of the entry point');
    const ownHome = textOf(annotations[OWN_HOME_ANNOTATION], 'the origin of HOME');
    return {
      hasOwnHome: ownHome === '' ? undefined : ownHome === 'true',
      entrypointLength: length === '' ? undefined : numberOf(Number(length), 'the length of the entry point'),
      volumes: listOf(JSON.parse(textOf(annotations[VOLUMES_ANNOTATION], 'the volumes') || '[]'), 'the volumes', textOf),
      ports: tcpPortsIn(textOf(annotations[PORTS_ANNOTATION], 'the exposed ports')),
      command: listOf(process['args'], 'process.args', textOf),
      environment: Object.fromEntries(listOf(process['env'], 'process.env', variableOf)),
      cwd: textOf(process['cwd'], 'process.cwd').replace(/^\/?/, '/'),
      uid: numberOf(user['uid'], 'process.user.uid'),
      gid: numberOf(user['gid'], 'process.user.gid'),
      groups: listOf(user['additionalGids'], 'process.user.additionalGids', numberOf),
      stopSignal: textOf(annotations[STOP_SIGNAL_ANNOTATION], 'the stop signal'),
      healthCheck: check === '' ? undefined : healthCheckOf(objectOf(JSON.parse(check), 'the health check')),
    };
  } catch (error) {
    throw invalid(`Invalid ${RUNTIME_CONFIG} of the OCI image: ${messageOf(error)}`);
  }
}

const tcpPortsIn = (list: string): string[] =>
  list
    .split(',')
    .flatMap((entry) => /^(\d{1,5})(\/tcp)?$/.exec(entry)?.[1] ?? [])
    .sort((a, b) => Number(a) - Number(b))
    .slice(0, PORTS_MAX);

function healthCheckOf(check: Readonly<Record<string, unknown>>): ImageHealthCheck {
  const amount = (name: string): number => numberOf(check[name], `${name} of the health check`, Number.MAX_SAFE_INTEGER);
  return {
    test: listOf(check['Test'], 'Test of the health check', textOf),
    ...{ interval: amount('Interval'), timeout: amount('Timeout'), startPeriod: amount('StartPeriod'), retries: amount('Retries') },
  };
}

/* In these functions, a missing value is an empty one. */

export function objectOf(value: unknown, what: string): Readonly<Record<string, unknown>> {
  if (typeof (value ?? {}) !== 'object' || Array.isArray(value)) throw invalid(`${what} must be an object`);
  return (value ?? {}) as Record<string, unknown>;
}

export function listOf<T>(value: unknown, what: string, read: (item: unknown, what: string) => T): T[] {
  const list = value ?? [];
  if (!Array.isArray(list)) throw invalid(`${what} must be a list`);
  return list.map((item) => read(item, `an item of ${what}`));
}

export function textOf(value: unknown, what: string): string {
  const text = value ?? '';
  if (typeof text !== 'string' || text.includes('\0')) throw invalid(`${what} must be a string without NUL characters`);
  return text;
}

export function numberOf(value: unknown, what: string, max = ID_MAX): number {
  const number = value ?? 0;
  if (typeof number !== 'number' || !Number.isInteger(number) || number < 0 || number > max)
    throw invalid(`${what} must be a number from 0 to ${max}`);
  return number;
}

function variableOf(value: unknown, what: string): [name: string, value: string] {
  const text = textOf(value, what);
  const at = text.indexOf('=');
  if (at < 1) throw invalid(`${what} must have the form NAME=VALUE`);
  return [text.slice(0, at), text.slice(at + 1)];
}
