/** Moments of the start of a virtual machine: QEMU is about to start; it is there; the guest is about to run; it runs. */
export type StartStage = 'config' | 'early' | 'pre-start' | 'post-start';

/** As in QEMU's configuration files. */
export interface ConfigSection {
  /** Such as `device "qemu_gpu"`. */
  readonly name: string;
  readonly entries: Readonly<Record<string, string>>;
}

/** The command line of QEMU, without its name. */
export interface QemuCommand {
  readonly words: readonly string[];
  /** Options that QEMU can also read from a file. */
  readonly sections: readonly ConfigSection[];
}

/** What an operator's own program sees of a machine that starts. */
export interface StartingVm {
  /** Another one counts at stage `config` only. */
  command: QemuCommand;
  /** Runs a command of QEMU's monitor. @throws Fault, also at stage `config`, where there is none yet */
  run(command: string, args: Readonly<Record<string, unknown>>): Promise<unknown>;
}

/** What starts. */
export interface StartingInstance {
  readonly id: number;
  readonly config: Readonly<Record<string, string>>;
}

/** @throws Fault, which ends the start */
export type StageListener = (instance: StartingInstance, stage: StartStage, machine: StartingVm) => Promise<void>;
