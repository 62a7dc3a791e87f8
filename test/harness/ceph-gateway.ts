import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { freePort } from '../fixtures/free-port.js';
import { until } from '../fixtures/until.js';
import { hasCeph, TestCeph } from './ceph.js';

export const hasGateway = (): boolean => hasCeph() && spawnSync('radosgw', ['--version']).status === 0;

export interface GatewayUserInfo {
  readonly max_buckets: number;
  readonly subusers: readonly { readonly id: string; readonly permissions: string }[];
  readonly keys: readonly { readonly user: string; readonly access_key: string; readonly secret_key: string }[];
  readonly bucket_quota: { readonly enabled: boolean; readonly max_size: number };
}

const isListening = (port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1', () => socket.destroy());
    socket.on('error', () => undefined).on('close', (hadError) => resolve(!hadError));
  });

/** A Ceph cluster with `radosgw` on loopback, with and without TLS. */
export class TestGateway {
  private constructor(
    readonly ceph: TestCeph,
    readonly port: number,
    readonly plainPort: number,
  ) {}

  static async start(): Promise<TestGateway> {
    const gateway = new TestGateway(await TestCeph.start(), await freePort(), await freePort());
    try {
      await gateway.launch();
      return gateway;
    } catch (error) {
      await gateway.ceph.stop();
      throw error;
    }
  }

  get endpoint(): string {
    return `https://127.0.0.1:${this.port}`;
  }

  get certificateFile(): string {
    return join(this.ceph.folder, 'gateway.crt');
  }

  /** The keys of a pool in this gateway. */
  get poolKeys(): string[] {
    return [`cephobject.radosgw.endpoint=${this.endpoint}`, `cephobject.radosgw.endpoint_cert_file=${this.certificateFile}`];
  }

  admin(...args: readonly string[]): Promise<string> {
    return this.ceph.run('radosgw-admin', ...args);
  }

  async user(uid: string): Promise<GatewayUserInfo> {
    return JSON.parse(await this.admin('user', 'info', `--uid=${uid}`)) as GatewayUserInfo;
  }

  async names(kind: 'bucket' | 'user'): Promise<string[]> {
    return (JSON.parse(await this.admin(kind, 'list')) as string[]).sort();
  }

  private async launch(): Promise<void> {
    const request = { commonName: 'gateway', usage: 'server', addresses: [Uint8Array.of(127, 0, 0, 1)], curve: 'prime256v1' } as const;
    const { certificate, key } = selfSignedCertificate(request);
    const keyFile = join(this.ceph.folder, 'gateway.key');
    writeFileSync(this.certificateFile, certificate);
    writeFileSync(keyFile, key);
    const listeners = `endpoint=127.0.0.1:${this.plainPort} ssl_endpoint=127.0.0.1:${this.port}`;
    const frontends = `--rgw-frontends=beast ${listeners} ssl_certificate=${this.certificateFile} ssl_private_key=${keyFile}`;
    await this.ceph.addDaemon('radosgw', 'client.rgw', ['mon', 'allow rwx', 'osd', 'allow rwx'], frontends, '--rgw-thread-pool-size=16');
    await until(() => isListening(this.port), 30_000, 'the gateway to listen');
  }
}
