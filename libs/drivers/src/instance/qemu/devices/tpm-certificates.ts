/** The endorsement key (EK) certificates and the platform certificate of a new TPM, signed by the operator's CA. */
import { createPrivateKey, randomInt, X509Certificate } from 'node:crypto';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Fault, invalid } from '@incus/base/fault.js';
import { findProgram } from '../../../host/programs/find-program.js';
import { run } from '../../../host/programs/process.js';
import type { TpmAuthority } from '../../spec/instance-spec.js';
import { copySmallTree } from '../../../host/lanes/copy-tree.js';
import { mkdir, mkdtemp, readdir, rename, rm, syncPath, writeFile } from '../../../host/lanes/files.js';

const CERTIFICATE = 'instances.tpm.platform_cert';
const KEY = 'instances.tpm.platform_key';

type ServerConfig = Readonly<Record<string, string>>;

export function tpmAuthorityOf({ [CERTIFICATE]: certificate = '', [KEY]: key = '' }: ServerConfig): TpmAuthority | undefined {
  return certificate === '' && key === '' ? undefined : { certificate, key };
}

/** One of the two keys may be unset, so that they can be set one after the other. @throws Fault `invalid`, without the values */
export function checkTpmAuthority(config: ServerConfig): void {
  const parsed = <T>(name: string, wanted: string, parse: (text: string) => T): T | undefined => {
    try {
      return config[name] ? parse(config[name]) : undefined;
    } catch {
      throw invalid(`Invalid ${name}: expected ${wanted} in PEM`);
    }
  };
  const certificate = parsed(CERTIFICATE, 'a certificate', (text) => new X509Certificate(text));
  const key = parsed(KEY, 'an unencrypted private key', createPrivateKey);
  if (key !== undefined && certificate?.checkPrivateKey(key) === false)
    throw invalid(`${KEY} is not the key of ${CERTIFICATE}. To replace the CA, set both at once`);
}

/**
 * Creates the state of a TPM, completely or not at all.
 * @param folder For the state; empty. @param runFolder Holds the key of the CA meanwhile, and is removed after a crash. @throws Fault
 */
export async function provisionTpm(folder: string, authority: TpmAuthority, runFolder: string): Promise<void> {
  if (authority.certificate === '' || authority.key === '') throw invalid(`A new TPM needs both ${CERTIFICATE} and ${KEY}, or neither`);
  const [settings, next] = [join(runFolder, 'tpm-authority'), `${folder}.new`];
  // Ubuntu's AppArmor profile lets swtpm write to few places.
  const state = await mkdtemp(join(tmpdir(), 'incus-tpm-'));
  try {
    const options = ['--tpm2', '--tpmstate', state, '--create-ek-cert', '--create-platform-cert', '--lock-nvram'];
    const { exitCode, stdout, stderr } = await run(['swtpm_setup', ...options, '--config', await writeSettings(settings, authority)]);
    if (exitCode !== 0) throw new Fault('internal', `Failed to create the certificates of the TPM: ${(stderr || stdout).trim()}`);
    await rm(next, { recursive: true, force: true });
    await copySmallTree(state, next);
    for (const name of await readdir(next)) await syncPath(join(next, name));
    await rename(next, folder);
  } finally {
    for (const path of [settings, state, next]) await rm(path, { recursive: true, force: true });
  }
}

/** @returns The path of the configuration for `swtpm_setup`. */
async function writeSettings(directory: string, { certificate, key }: TpmAuthority): Promise<string> {
  const at = (name: string): string => join(directory, name);
  const lines = (entries: Readonly<Record<string, string>>): string =>
    Object.entries(entries)
      .map(([name, value]) => `${name} = ${value}\n`)
      .join('');
  const files = {
    'ca.crt': certificate,
    'ca.key': key,
    // Members share no counter.
    serial: String(randomInt(1, 2 ** 47)),
    'localca.conf': lines({ statedir: directory, signingkey: at('ca.key'), issuercert: at('ca.crt'), certserial: at('serial') }),
    'localca.options': '--platform-manufacturer LinuxContainers\n--platform-version 2.1\n--platform-model Incus\n',
    'setup.conf': lines({
      create_certs_tool: (await findProgram('swtpm_localca')) ?? 'swtpm_localca',
      create_certs_tool_config: at('localca.conf'),
      create_certs_tool_options: at('localca.options'),
      active_pcr_banks: 'sha256',
    }),
  };
  await mkdir(directory, { recursive: true, mode: 0o700 });
  for (const [name, text] of Object.entries(files)) await writeFile(at(name), text, { mode: 0o600 });
  return at('setup.conf');
}
