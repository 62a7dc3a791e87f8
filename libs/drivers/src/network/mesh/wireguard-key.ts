import { createPrivateKey, createPublicKey, randomBytes } from 'node:crypto';
import { readSmallFile } from '../../host/files/if-present.js';
import { mkdirSync, renameSync, rmSync, writeFileSync } from '../../host/lanes/blocking.js';

/** What precedes the 32 bytes of an X25519 key in PKCS #8. */
const PKCS8_PREFIX = Buffer.from('302e020100300506032b656e04220420', 'hex');

/** A member's private key. It is only in its file, which `wg` reads: this class gives out the public key alone. */
export class WireguardKey {
  /** Also has the logs of the interfaces. */
  readonly directory: string;
  readonly path: string;

  constructor(varDir: string) {
    this.directory = `${varDir}/wireguard`;
    this.path = `${this.directory}/private.key`;
  }

  /** Undefined if the file is missing or damaged, as after a power cut. */
  publicKey(): string | undefined {
    const text = readSmallFile(this.path) ?? '';
    return /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=\n?$/.test(text) ? publicKeyOf(Buffer.from(text, 'base64')) : undefined;
  }

  /** Replaces the key. @returns The new public key. */
  renew(): string {
    const [secret, draft] = [randomBytes(32), `${this.path}.new`];
    mkdirSync(this.directory, { recursive: true, mode: 0o700 });
    rmSync(draft, { force: true });
    writeFileSync(draft, `${secret.toString('base64')}\n`, { mode: 0o600, flag: 'wx' });
    renameSync(draft, this.path);
    return publicKeyOf(secret);
  }
}

function publicKeyOf(secret: Buffer): string {
  const key = createPrivateKey({ key: Buffer.concat([PKCS8_PREFIX, secret]), format: 'der', type: 'pkcs8' });
  return createPublicKey(key).export({ format: 'der', type: 'spki' }).subarray(-32).toString('base64');
}
