import { createHash } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import {
  type ApparmorLack,
  lackOfOwnProfiles,
  loadProfile,
  profileText,
  rawRules,
  unloadProfile,
  withoutProfile,
} from '../../../host/kernel/apparmor.js';
import { findProgram } from '../../../host/programs/find-program.js';
import { ifPresent } from '../../../host/files/if-present.js';
import { readRecord, writeRecord } from '../../../host/files/record-file.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import type { ShareSpec } from '../../spec/mount.js';
import { fileRule, pathsInRawKeys, qemuRules, tpmRules, treeRule } from './apparmor-rules.js';
import type { Firmware } from '../firmware/firmware.js';
import { open, realpath, stat } from '../../../host/lanes/files.js';

type Argv = readonly [string, ...string[]];

/** What is loaded for a running QEMU. */
interface LoadedProfile {
  /** Without `raw.apparmor`. */
  readonly rules: readonly string[];
  readonly text: string;
}

/** What QEMU opens at its start, besides what the instance's configuration names. */
interface StartFiles {
  readonly logs: string;
  readonly firmware: Firmware | undefined;
  readonly shares: readonly { readonly spec: ShareSpec; readonly socket: string | undefined }[];
}

/** Why QEMU runs without an AppArmor profile on this host; undefined if it gets one. */
export async function lackOfConfinement(program: string): Promise<ApparmorLack | undefined> {
  const lack = await lackOfOwnProfiles();
  const path = lack === undefined ? await findProgram(program) : undefined;
  if (path === undefined) return lack;
  const file = await open(path);
  try {
    const { buffer } = await file.read(Buffer.alloc(2), 0, 2, 0);
    // No profile can foresee what a wrapper runs.
    return buffer.toString() === '#!' ? { reason: `"${path}" is a script`, advice: 'Put QEMU itself first in PATH' } : undefined;
  } finally {
    await file.close();
  }
}

/** The AppArmor profiles of one VM. They are loaded while it runs; without AppArmor every method does nothing. */
export class VmConfinement {
  private readonly recordFile: string;

  /** @param folder The VM's run directory. */
  constructor(private readonly folder: string) {
    this.recordFile = join(folder, 'apparmor.json');
  }

  /** Loads QEMU's profile. @returns The command that starts QEMU under it, in the same process. */
  async qemu(argv: Argv, spec: VmSpec, { logs, firmware, shares }: StartFiles): Promise<Argv> {
    const program = (await lackOfConfinement(argv[0])) === undefined ? await findProgram(argv[0]) : undefined;
    if (program === undefined) return argv;
    const real = await realpath(program);
    const prefix = dirname(dirname(real));
    const rules = await Promise.all([
      ...[this.folder, logs].map((path) => rulesFor(path, 'rwk')),
      ...(firmware === undefined ? [] : [rulesFor(firmware.code, 'rk')]),
      // QEMU itself serves only the 9p shares.
      ...shares.flatMap(({ spec: share, socket }) => (socket === undefined ? rulesFor(share.source, share.readonly ? 'rk' : 'rwlk') : [])),
      ...pathsInRawKeys(spec.config).map((path) => rulesFor(path, 'rwk')),
      diskRules(spec),
    ]);
    // A QEMU that was built from source, or comes with Incus' own packages in /opt.
    const installation = prefix === '/usr' ? [] : ['lib', 'lib64', 'share', 'pc-bios'].map((name) => treeRule(join(prefix, name), 'mrk'));
    await this.load([...qemuRules(spec.config), fileRule(real, 'mr'), ...installation, ...rules.flat()], spec);
    return this.under('qemu', argv);
  }

  /**
   * Loads the profile of swtpm. It takes the place of the host's own, which on Ubuntu allows only the directories of libvirt.
   * @param state The directory of the TPM, in the VM's volume.
   */
  async tpm(argv: Argv, state: string): Promise<Argv> {
    const program = (await lackOfOwnProfiles()) === undefined ? await findProgram(argv[0]) : undefined;
    if (program === undefined) return withoutProfile(argv);
    const rules = tpmRules(await realpath(program), await realpath(dirname(state)), await realpath(this.folder));
    if ((await readRecord(this.recordFile)) === undefined)
      await writeRecord(this.recordFile, { rules: [], text: '' } satisfies LoadedProfile);
    await loadProfile(profileText(this.nameOf('swtpm'), rules));
    return this.under('swtpm', argv);
  }

  /**
   * Gives a running QEMU the disks, the volume and `raw.apparmor` of a changed configuration. It keeps its earlier paths until it stops:
   * the kernel checks open files against the new profile, and the change may still fail.
   */
  async follow(spec: VmSpec): Promise<void> {
    const loaded = await readRecord<LoadedProfile>(this.recordFile);
    if (loaded !== undefined && loaded.text !== '') await this.load([...loaded.rules, ...(await diskRules(spec))], spec, loaded.text);
  }

  /** After QEMU and swtpm have ended. */
  async unload(): Promise<void> {
    if ((await readRecord(this.recordFile)) === undefined) return;
    for (const program of ['qemu', 'swtpm']) await unloadProfile(this.nameOf(program));
  }

  private async load(all: readonly string[], { config }: VmSpec, loadedText?: string): Promise<void> {
    const rules = [...new Set(all)];
    const text = profileText(this.nameOf('qemu'), [...rules, ...rawRules(config)]);
    if (text === loadedText) return;
    // A first profile is recorded before it is loaded, so that it is unloaded even if the daemon dies in between.
    if (loadedText === undefined) await writeRecord(this.recordFile, { rules, text } satisfies LoadedProfile);
    await loadProfile(text);
    if (loadedText !== undefined) await writeRecord(this.recordFile, { rules, text } satisfies LoadedProfile);
  }

  private under(program: string, argv: Argv): Argv {
    return ['aa-exec', '--profile', this.nameOf(program), '--', ...argv];
  }

  /** The digest tells apart the daemons of one host. */
  private nameOf(program: string): string {
    const digest = createHash('sha256').update(this.folder).digest('hex').slice(0, 12);
    return `incus-${program}-${basename(this.folder).replace(/[^\w.-]/g, '_')}-${digest}`;
  }
}

/** A disk that is handed over as an open file needs a rule, too: AppArmor checks the path when QEMU resizes it. */
async function diskRules({ volumePath, disks }: VmSpec): Promise<string[]> {
  const paths = disks.flatMap(({ source, readonly }) => ('path' in source ? rulesFor(source.path, readonly ? 'rk' : 'rwk') : []));
  return (await Promise.all([rulesFor(volumePath, 'rwk'), ...paths])).flat();
}

/** For a file, a directory with its content, or a file that is yet to be created. AppArmor sees paths without symbolic links. */
async function rulesFor(path: string, access: string): Promise<string[]> {
  const real = await ifPresent(realpath(path));
  if (real !== undefined) return [(await stat(real)).isDirectory() ? treeRule(real, access) : fileRule(real, access)];
  const parent = await ifPresent(realpath(dirname(path)));
  return parent === undefined ? [] : [fileRule(join(parent, basename(path)), access)];
}
