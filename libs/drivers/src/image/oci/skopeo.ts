import { join } from 'node:path';
import { authFileOf, type OciReference, type Registry, toolComplaint } from '@incus/api/images/oci-reference.js';
import { Fault, invalid } from '@incus/base/fault.js';
import { ifPresent } from '../../host/files/if-present.js';
import { withProxyPort } from '../../host/network/proxy-only.js';
import { type Confinement, pathsIn } from '../../host/programs/confinement.js';
import { run, type ProcessOptions, TRANSFER } from '../../host/programs/process.js';
import { mkdir, mkdtemp, readdir, rm, stat, writeFile } from '../../host/lanes/files.js';
import { digestOf } from './oci-manifest.js';

export interface RegistryAccess {
  readonly registry: Registry;
  /** PEM of a certificate to trust besides the CAs of the system. Empty: none. */
  readonly certificate: string;
  /** As HTTP_PROXY, HTTPS_PROXY and NO_PROXY. With `isOnlyWay`, the proxy is on 127.0.0.1, and skopeo can reach nothing else. */
  readonly proxies: { readonly http: string; readonly https: string; readonly ignoreHosts: string; readonly isOnlyWay?: boolean };
  /** Where the file with the credentials is while skopeo runs. Only root can read it. */
  readonly scratch: string;
}

export interface CopyOptions {
  /** What the manifest announces. skopeo itself takes any amount. */
  readonly bytes: number;
  readonly onProgress: (bytes: number) => void;
  readonly signal: AbortSignal;
}

/** The tag of the image in a layout on disk. */
export const LAYOUT_TAG = 'image';

const INSPECTION = { timeoutMs: 60_000 };
const SILENCE_MS = 120_000;
const PROGRESS_BYTES_MIN = 64 * 1024;
const LOOK_MS = 250;
const DOCUMENT_BYTES_MAX = 4 * 1024 * 1024;
/** Layers that were not compressed with gzip may grow. */
const GROWTH_MAX = 2;

const base64 = (text: string): string => Buffer.from(text).toString('base64');

/** Reads images from one registry. skopeo gets only these credentials, never those of the host's root. */
export class Skopeo {
  constructor(private readonly access: RegistryAccess) {}

  /** A manifest or an index, as the registry has it. @throws Fault `not-found`, `unavailable`; `invalid` for a wrong digest */
  async manifest(image: OciReference, signal: AbortSignal): Promise<string> {
    const manifest = await this.call(image, (source, flags) => ['inspect', '--raw', ...flags(''), source], INSPECTION, signal);
    if (image.version.startsWith('@') && `@${digestOf(manifest)}` !== image.version)
      throw invalid(`The manifest does not match its digest ${image.version.slice(1)}`);
    return manifest;
  }

  /** In the registry's own format: a copy loses the fields that only Docker's has. */
  configuration(image: OciReference, signal: AbortSignal): Promise<string> {
    return this.call(image, (source, flags) => ['inspect', '--raw', '--config', ...flags(''), source], INSPECTION, signal);
  }

  /** Downloads an image into a new OCI layout. skopeo checks the digest of every part. */
  async copy(image: OciReference, layout: string, { bytes, onProgress, signal }: CopyOptions): Promise<void> {
    const guard = new AbortController();
    let last = { bytes: 0, atMs: Date.now() };
    const look = async (): Promise<void> => {
      const arrived = (await bytesIn(layout)) + (await bytesIn(join(layout, 'blobs/sha256')));
      if (Math.abs(arrived - last.bytes) >= PROGRESS_BYTES_MIN) last = { bytes: arrived, atMs: Date.now() };
      if (arrived > GROWTH_MAX * bytes + DOCUMENT_BYTES_MAX) throw invalid('The registry sends more data than the manifest announces');
      if (Date.now() - last.atMs > SILENCE_MS)
        throw new Fault('unavailable', `The registry sent less than ${PROGRESS_BYTES_MIN / 1024} KiB in ${SILENCE_MS / 1000} s`);
      onProgress(Math.min(arrived, bytes));
    };
    const timer = setInterval(() => void look().catch((error: unknown) => guard.abort(error)), LOOK_MS);
    const options = ['--quiet', '--remove-signatures', '--retry-times=2', '--dest-compress-format=gzip'];
    try {
      const target = `oci:${layout}:${LAYOUT_TAG}`;
      await mkdir(layout, { recursive: true });
      await this.call(
        image,
        (source, flags) => ['copy', ...options, ...flags('src-'), source, target],
        { ...TRANSFER, owns: [layout] },
        AbortSignal.any([signal, guard.signal]),
      );
    } catch (error) {
      throw guard.signal.aborted ? guard.signal.reason : error;
    } finally {
      clearInterval(timer);
    }
  }

  private async call(
    image: OciReference,
    words: (source: string, flags: (side: string) => string[]) => string[],
    { owns = [], ...deadline }: ProcessOptions & Pick<Confinement, 'owns'>,
    signal: AbortSignal,
  ): Promise<string> {
    const { registry, certificate, scratch, proxies } = this.access;
    const folder = await mkdtemp(join(scratch, 'incus_build_'));
    try {
      const [authFile, certificates] = [join(folder, 'auth.json'), join(folder, 'certificates')];
      await writeFile(authFile, authFileOf(registry, image, base64), { mode: 0o600 });
      // Also when it stays empty: by default, skopeo presents the client certificates in the host's certs.d directories.
      await mkdir(certificates);
      if (certificate !== '') await writeFile(join(certificates, 'ca.crt'), certificate);
      const flags = (side: string): string[] => [
        registry.login === undefined ? `--${side}no-creds` : `--${side}authfile=${authFile}`,
        `--${side}cert-dir=${certificates}`,
      ];
      const argv = words(`docker://${image.repository}${image.version}`, flags);
      const env = this.environment(folder);
      const reads = ['/etc/containers', ...(await pathsIn([env['SSL_CERT_FILE'], env['SSL_CERT_DIR']]))];
      const confinement = {
        user: proxies.isOnlyWay === true ? 'proxied' : 'skopeo',
        network: true,
        reads,
        owns: [folder, ...owns],
      } as const;
      const options = { env, confinement, ...deadline, signal, outputBytesMax: DOCUMENT_BYTES_MAX };
      const start = (): ReturnType<typeof run> => run(['skopeo', '--insecure-policy', `--tmpdir=${folder}`, ...argv], options);
      const ended = proxies.isOnlyWay === true ? withProxyPort(Number(new URL(proxies.https).port), start) : start();
      const { exitCode, stdout, stderr } = await ended;
      if (exitCode !== 0) throw this.failure(stderr, exitCode);
      return stdout;
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  }

  private environment(home: string): Record<string, string> {
    const inherited = ['PATH', 'SSL_CERT_FILE', 'SSL_CERT_DIR'].map((name): [string, string] => [name, process.env[name] ?? '']);
    const { http, https, ignoreHosts } = this.access.proxies;
    return { ...Object.fromEntries(inherited), HOME: home, HTTP_PROXY: http, HTTPS_PROXY: https, NO_PROXY: ignoreHosts };
  }

  /** A registry may repeat the credentials in its error. */
  private failure(stderr: string, exitCode: number): Fault {
    const { login } = this.access.registry;
    const secrets = login === undefined ? [] : [base64(`${login.user}:${login.password}`), login.password || login.user];
    const hide = (text: string): string => secrets.reduce((rest, secret) => (secret === '' ? rest : rest.replaceAll(secret, '***')), text);
    const said = hide(toolComplaint(hide(stderr))) || `skopeo: exit status ${exitCode}`;
    return new Fault(/manifest unknown|name unknown|not found/i.test(said) ? 'not-found' : 'unavailable', said);
  }
}

/** skopeo renames the files while they are counted. */
async function bytesIn(folder: string): Promise<number> {
  const files = await Promise.all(((await ifPresent(readdir(folder))) ?? []).map((name) => ifPresent(stat(join(folder, name)))));
  return files.reduce((sum, file) => sum + (file?.isFile() === true ? file.size : 0), 0);
}
