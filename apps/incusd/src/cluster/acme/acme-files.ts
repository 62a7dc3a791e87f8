import { Injectable } from '@nestjs/common';
import { join } from 'node:path';
import type { KeyPair } from '@incus/drivers/acme/lego.js';
import {
  closeSync,
  existsSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from '@incus/drivers/host/lanes/blocking.js';
import { Settings } from '../../core/config/settings.js';

interface Content {
  /** The last certificate that this server has ordered. */
  readonly 'issued.json': KeyPair & { readonly caUrl: string };
  /** The CA that was configured when this server first showed a certificate. */
  readonly 'shown.json': { readonly fingerprint: string; readonly caUrl: string };
}

/** The directory `acme` of this server. `server.crt` stays as it is: it identifies the server to a cluster. */
@Injectable()
export class AcmeFiles {
  readonly directory: string;
  readonly accounts: string;
  /** Has a directory for each running order of the shared account. */
  readonly orders: string;
  readonly webRoot: string;

  constructor(@Settings { paths }: Settings) {
    this.directory = join(paths.dir, 'acme');
    this.accounts = join(this.directory, 'accounts');
    this.orders = join(this.directory, 'orders');
    this.webRoot = join(this.directory, 'challenges');
  }

  read<Name extends keyof Content>(name: Name): Content[Name] | undefined {
    const path = join(this.directory, name);
    return existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as Content[Name]) : undefined;
  }

  /** A crash leaves the old content or the new. */
  write<Name extends keyof Content>(name: Name, content: Content[Name]): void {
    mkdirSync(this.directory, { recursive: true, mode: 0o700 });
    const path = join(this.directory, name);
    const fd = openSync(`${path}.new`, 'w', 0o600);
    try {
      writeFileSync(fd, JSON.stringify(content));
      fsyncSync(fd);
    } finally {
      closeSync(fd);
    }
    renameSync(`${path}.new`, path);
  }

  /** lego wants the directory to exist. */
  emptyWebRoot(): void {
    rmSync(this.webRoot, { recursive: true, force: true });
    mkdirSync(this.webRoot, { recursive: true, mode: 0o700 });
  }
}
