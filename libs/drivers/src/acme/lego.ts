/** Gets a certificate from an ACME CA with the program `lego`. */
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { Fault, messageOf } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { type Confinement, pathsIn } from '../host/programs/confinement.js';
import { type ProcessResult, run } from '../host/programs/process.js';
import { mkdir, readdir, readFile, rm } from '../host/lanes/files.js';

export type Challenge =
  /** lego writes the answers to `.well-known/acme-challenge/` in `webRoot`, and the caller serves them. */
  | { readonly type: 'http'; readonly webRoot: string }
  | { readonly type: 'dns'; readonly provider: string; readonly resolvers: readonly string[] };

export interface Order {
  readonly caUrl: string;
  readonly email: string;
  readonly domains: readonly string[];
  readonly challenge: Challenge;
  /** External account binding. */
  readonly eab: { readonly kid: string; readonly hmac: string } | undefined;
  /** Added to that of the daemon. Its values are treated as secrets. */
  readonly environment: Readonly<Record<string, string>>;
}

export interface KeyPair {
  /** With the chain of its issuers. */
  readonly certificate: string;
  readonly key: string;
}

/** DNS providers may take many minutes to publish a record. */
export const ORDER_MS = 30 * 60_000;
/** Shorter values, such as `1` or `true`, are settings, and hiding them would garble the error. */
const SECRET_LENGTH_MIN = 6;
const CAUSE_LENGTH_MAX = 1000;

export const NO_LEGO = 'lego is not installed';
const NO_PROVIDER = 'lego does not have the DNS provider';
export const PROVIDER_ADVICE = `Check the name. Debian's lego lacks Cloudflare and others, even if it lists them: put lego's own release into /usr/local/bin, or use the provider "exec". See "DNS providers" in the manual of ACME`;

export const missingProviderText = (provider: string): string => `${NO_PROVIDER} ${quote(provider)}`;
/** @param error Of {@link orderCertificate}. */
export const isMissingProvider = (error: string): boolean => error.startsWith(NO_PROVIDER);
/** @param output Of lego. An error of the CA may quote anybody's DNS record. */
export const isUnknownProvider = (output: string): boolean =>
  output.includes('unrecognized DNS provider') && !output.includes('acme:error');

export const accountName = ({ caUrl, email, eab }: Order): string =>
  createHash('sha256')
    .update(JSON.stringify([caUrl, email, eab?.kid]))
    .digest('hex')
    .slice(0, 16);

/**
 * @param directory Keeps one account for each CA, e-mail address and binding: a CA limits new accounts, and may accept a binding only once.
 * @throws Fault `internal`, without the secrets of the order
 */
export async function orderCertificate(order: Order, directory: string, signal: AbortSignal): Promise<KeyPair> {
  const path = join(directory, accountName(order));
  const issued = join(path, 'certificates');
  await mkdir(path, { recursive: true, mode: 0o700 });
  await rm(issued, { recursive: true, force: true });
  try {
    const { exitCode, stdout, stderr } = await runLego(order, path, signal);
    if (exitCode === 0) return await readPair(issued);
    const cause = lastWords(withoutSecrets(`${errorsIn(stdout)}\n${stderr}`, order));
    if (order.challenge.type === 'dns' && isUnknownProvider(cause))
      throw new Fault('internal', missingProviderText(order.challenge.provider));
    // The next order registers again.
    if (/acme:error:(\w+)/.exec(cause)?.[1] === 'accountDoesNotExist') await rm(path, { recursive: true, force: true });
    throw new Fault('internal', `lego failed with exit status ${exitCode}: ${cause}`);
  } finally {
    await rm(issued, { recursive: true, force: true });
  }
}

async function runLego(order: Order, path: string, signal: AbortSignal): Promise<ProcessResult> {
  try {
    const { args, env } = await commandOfInstalled(order, path, signal);
    return await run(['lego', ...args], {
      env: { ...(process.env as Record<string, string>), ...env },
      cwd: path,
      confinement: await confinementOf(order, path),
      timeoutMs: ORDER_MS,
      signal,
    });
  } catch (error) {
    // No cause: its details have the arguments.
    throw new Fault('internal', messageOf(error));
  }
}

/** Debian's builds report the version "dev", so only the help tells what they take. */
export async function commandOfInstalled(order: Order, path: string, signal: AbortSignal): Promise<ReturnType<typeof legoCommand>> {
  const asking = { signal, confinement: { user: 'lego' } } as const;
  const helps = [await run(['lego', '--help'], asking), await run(['lego', 'run', '--help'], asking)];
  return legoCommand(order, path, { global: helps[0]?.stdout ?? '', run: helps[1]?.stdout ?? '' });
}

/** DNS providers that find credentials in root's home directory, run a vendor's program, or keep a file of their own. */
const HOST_FILES = new Map<string, Confinement['host']>([
  ...['route53', 'lightsail', 'gcloud', 'designate', 'edgedns', 'oraclecloud', 'hyperone'].map((name) => [name, 'read'] as const),
  ...['acme-dns', 'acmedns', 'azure', 'azuredns'].map((name) => [name, 'write'] as const),
]);
const FILE_VARIABLE = /^SSL_CERT_|_(FILE|KEY_PATH|CERTIFICATES|CREDENTIALS)$/;

/** Undefined for the provider `exec`: its hook is a program of the administrator, which may need anything. */
export async function confinementOf({ challenge, environment }: Order, path: string): Promise<Confinement | undefined> {
  if (challenge.type === 'dns' && challenge.provider === 'exec') return undefined;
  const host = challenge.type === 'dns' ? HOST_FILES.get(challenge.provider) : undefined;
  // The account may belong to the user of a different provider.
  if (host !== undefined) return { user: 'root', capabilities: ['dac_override'], network: true, host, writes: [path] };
  const inherited = Object.entries(process.env).flatMap(([name, value]) => (FILE_VARIABLE.test(name) ? [value] : []));
  const reads = await pathsIn([...inherited, ...Object.values(environment)]);
  return { user: 'lego', network: true, reads, owns: [path, ...(challenge.type === 'http' ? [challenge.webRoot] : [])] };
}

/** @param help What `lego --help` and `lego run --help` print. */
export function legoCommand(
  { caUrl, email, domains, challenge, eab, environment }: Order,
  path: string,
  help: { readonly global: string; readonly run: string },
): { readonly args: readonly string[]; readonly env: Readonly<Record<string, string>> } {
  // Version 4.9 takes the binding only as arguments, which other users of the host can see.
  const isEabByEnvironment = `${help.global}${help.run}`.includes('LEGO_EAB_HMAC');
  const flags = [
    ...['--accept-tos', `--email=${email}`, `--server=${caUrl}`, `--path=${path}`],
    ...domains.map((domain) => `--domains=${domain}`),
    ...(challenge.type === 'http'
      ? ['--http', `--http.webroot=${challenge.webRoot}`]
      : [`--dns=${challenge.provider}`, ...challenge.resolvers.map((resolver) => `--dns.resolvers=${resolver}`)]),
    ...(eab === undefined || isEabByEnvironment ? [] : ['--eab', `--kid=${eab.kid}`, `--hmac=${eab.hmac}`]),
  ];
  const binding: Record<string, string> =
    eab !== undefined && isEabByEnvironment ? { LEGO_EAB: 'true', LEGO_EAB_KID: eab.kid, LEGO_EAB_HMAC: eab.hmac } : {};
  // Since version 5 the flags belong to the command.
  return { args: help.run.includes('--accept-tos') ? ['run', ...flags] : [...flags, 'run'], env: { ...environment, ...binding } };
}

/** The names of the files depend on the first domain. */
async function readPair(directory: string): Promise<KeyPair> {
  const key = (await readdir(directory)).find((name) => name.endsWith('.key'));
  if (key === undefined) throw new Fault('internal', 'lego wrote no certificate');
  const read = (name: string): Promise<string> => readFile(join(directory, name), 'utf8');
  return { certificate: await read(key.replace(/key$/, 'crt')), key: await read(key) };
}

const withoutSecrets = (text: string, { eab, environment }: Order): string =>
  [eab?.hmac ?? '', ...Object.values(environment)]
    .filter((secret) => secret.length >= SECRET_LENGTH_MIN)
    .sort((a, b) => b.length - a.length)
    .reduce((rest, secret) => rest.replaceAll(secret, '[hidden]'), text);

/** Version 5 logs to stdout, and quotes the error. */
const errorsIn = (stdout: string): string =>
  (/\bERROR\b([^]*)/.exec(stdout)?.[1] ?? '').replace(/\\(["\\n])/g, (_, escaped: string) => (escaped === 'n' ? ' ' : escaped));

function lastWords(log: string): string {
  const text = log
    .split('\n')
    .filter((line) => !/\bINFO\b|No key found for account|Saved key to/.test(line))
    .map((line) => line.replace(/^\d{4}\/\d\d\/\d\d \d\d:\d\d:\d\d /, ''))
    .join(' ')
    .replaceAll(/\s+/g, ' ')
    .trim();
  // The type of the CA's error must stay: its details may quote a web server that imitates a different one.
  const start = Math.min(text.search(/acme: error|$/), Math.max(0, text.length - CAUSE_LENGTH_MAX));
  return text.slice(start, start + CAUSE_LENGTH_MAX);
}
