import { Inject, Injectable } from '@nestjs/common';
import { release, type as osType } from 'node:os';
import { architectureOfNode, supportedArchitectures } from '@incus/api/values/architecture.js';
import type { ServerEnvironment } from '@incus/api/server/server.js';
import type { Caller } from '../core/access/caller.js';
import { Settings } from '../core/config/settings.js';
import { type Peers, PeersOf } from '../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../core/member/this-member.js';
import { DriverFacts } from '../instances/drivers/driver-facts.port.js';
import { ServerCertificate } from '../core/member/certificate.js';
import { HttpsListener } from './https-listener.js';
import { VERSION } from '../core/config/version.js';
import { RELEASE } from '@incus/api/server/release.js';
import { readFile } from '@incus/drivers/host/lanes/files.js';

/** The `environment` of `GET /1.0`: the host, its drivers and this daemon. */
@Injectable()
export class EnvironmentService {
  private operatingSystem: { readonly name: string; readonly version: string } = { name: '', version: '' };

  constructor(
    @Settings private readonly settings: Settings,
    @ServerCertificate private readonly certificate: ServerCertificate,
    @DriverFacts private readonly facts: DriverFacts,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
  ) {}

  async start(): Promise<void> {
    this.operatingSystem = await readOperatingSystem();
  }

  async describe(caller: Caller): Promise<ServerEnvironment> {
    const native = architectureOfNode(process.arch);
    const facts = await this.facts.read();
    return {
      addresses: this.https.addresses(),
      architectures: supportedArchitectures(native),
      certificate: this.certificate.certificate,
      certificate_fingerprint: this.certificate.fingerprint,
      driver: facts.instanceDrivers.map((driver) => driver.name).join(' | '),
      driver_version: facts.instanceDrivers.map((driver) => driver.version).join(' | '),
      firewall: 'nftables',
      kernel: osType(),
      kernel_architecture: native,
      kernel_features: texts(facts.kernelFeatures),
      kernel_version: release(),
      lxc_features: texts(facts.lxcFeatures),
      os_name: this.operatingSystem.name,
      os_version: this.operatingSystem.version,
      project: caller.project,
      server: 'incus',
      server_clustered: this.thisMember.isClustered,
      server_event_mode: this.peers.eventMode(),
      server_name: this.thisMember.isClustered ? this.thisMember.name : this.settings.hostName,
      server_pid: process.pid,
      server_version: VERSION,
      storage: facts.usedStorageDrivers.map((driver) => driver.name).join(' | '),
      storage_version: facts.usedStorageDrivers.map((driver) => driver.version).join(' | '),
      storage_supported_drivers: facts.storageDrivers.map((driver) => ({
        Name: driver.name,
        Version: driver.version,
        Remote: driver.remote,
      })),
      x_release: RELEASE,
    };
  }
}

const texts = (flags: Readonly<Record<string, boolean>>): Record<string, string> =>
  Object.fromEntries(Object.entries(flags).map(([name, present]) => [name, String(present)]));

async function readOperatingSystem(): Promise<{ name: string; version: string }> {
  const text = await readFile('/etc/os-release', 'utf8').catch(() => '');
  const value = (key: string): string => new RegExp(`^${key}="?([^"\n]*)"?$`, 'm').exec(text)?.[1] ?? '';
  return { name: value('NAME'), version: value('VERSION_ID') };
}
