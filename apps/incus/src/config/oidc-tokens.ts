import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { decodeText } from '@incus/base/text-encoding.js';

/** Of a person who logged in: fields as stock clients keep them, for both may be used in turn. */
export interface OidcTokens {
  readonly access_token: string;
  readonly refresh_token?: string | undefined;
  readonly token_type?: string;
  /** When the access token expires. */
  readonly expiry?: string;
  readonly IDToken?: string | undefined;
}

/** `oidctokens/REMOTE.json`. */
export class OidcTokenFile {
  constructor(private readonly path: string) {}

  read(): OidcTokens {
    if (!existsSync(this.path)) return { access_token: '' };
    const text = decodeText(readFileSync(this.path), this.path);
    try {
      return JSON.parse(text) as OidcTokens;
    } catch (error) {
      throw new Error(`${this.path} is not valid JSON. Delete the file to log in again`, { cause: error });
    }
  }

  /** Replaces the file in one step, readable by its owner only. */
  write(tokens: OidcTokens): void {
    mkdirSync(dirname(this.path), { recursive: true, mode: 0o700 });
    const fresh = `${this.path}.${process.pid}`;
    writeFileSync(fresh, JSON.stringify({ ...tokens, IDTokenClaims: null }), { mode: 0o600 });
    renameSync(fresh, this.path);
  }
}
