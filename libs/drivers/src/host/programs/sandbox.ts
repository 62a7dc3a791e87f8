import { isFalse } from '@incus/api/values/go-text.js';
import { existsSync } from '../lanes/blocking.js';
import { type Confinement, sandboxOptions } from './confinement.js';
import { findProgram } from './find-program.js';
import { notStarted } from './missing-program.js';
import { findSidecar } from './sidecar-path.js';

type Argv = readonly [string, ...string[]];

/** Why programs are not confined, and what to do about it. */
export interface SandboxLack {
  readonly reason: string;
  readonly advice: string;
}

/** Turns a command into one that runs confined. */
export class Sandbox {
  /** No program sees these, unless its confinement names them. */
  ownFolders: readonly string[] = [];
  readonly sidecar = findSidecar(process.env);
  private probed: Promise<SandboxLack | undefined> | undefined;

  constructor(private readonly run: (argv: Argv) => Promise<{ readonly exitCode: number; readonly stderr: string }>) {}

  /** Undefined if programs are confined. */
  async lack(): Promise<SandboxLack | undefined> {
    if (isFalse(process.env['INCUS_SECURITY_SANDBOX']))
      return { reason: 'INCUS_SECURITY_SANDBOX turns the sandbox off', advice: "Remove the variable from the daemon's environment" };
    if (process.getuid?.() !== 0) return { reason: 'the daemon is not root, so they run as its user', advice: '' };
    if (!existsSync(this.sidecar)) return { reason: 'incus-sidecar is missing', advice: 'Reinstall the package' };
    this.probed ??= this.probe().catch((error: unknown) => {
      this.probed = undefined;
      throw error;
    });
    return this.probed;
  }

  /** Undefined if this host has no sandbox. @throws Fault `internal` for a missing program */
  async command(argv: Argv, confinement: Confinement): Promise<Argv | undefined> {
    if ((await this.lack()) !== undefined) return undefined;
    const path = await findProgram(argv[0]);
    if (path === undefined) throw notStarted(argv, Object.assign(new Error('spawn ENOENT'), { code: 'ENOENT' }));
    return this.wrapped(path, argv, confinement);
  }

  private wrapped(path: string, argv: Argv, confinement: Confinement): Argv {
    return [this.sidecar, 'sandbox', ...sandboxOptions(confinement, path, this.ownFolders), '--', path, ...argv];
  }

  /** Only a refusal of the kernel turns the sandbox off. A shortage of memory or processes must not. */
  private async probe(): Promise<SandboxLack | undefined> {
    const argv = this.wrapped('/bin/sh', ['sh', '-c', ':'], { user: 'reader' });
    const { exitCode, stderr } = await this.run(argv);
    if (exitCode === 0) return undefined;
    if (!/not permitted|Permission denied|not implemented|not supported|Invalid argument/.test(stderr))
      throw notStarted(argv, new Error(stderr.trim() || `exit status ${exitCode}`));
    const advice =
      'It needs Linux 5.12 with seccomp and mount namespaces, on x86_64, arm64 or riscv64. In a container, set security.nesting=true';
    return { reason: stderr.trim(), advice };
  }
}
