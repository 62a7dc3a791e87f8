import type { PageCommand } from './commands.js';

/** Bash, with the functions of `lab.sh`. */
type Script = string;

/** What one command of a page needs. A command without a step runs as printed and must succeed. */
export interface Step {
  /** The beginning of the command. Steps are in the order of the page; each takes the next command that begins so. */
  readonly at: string;
  /** Machines that run this command and those after it. Scripts run on the first. */
  readonly on?: readonly string[];
  /** Does what the page says in prose, or takes for granted. */
  readonly before?: Script;
  /** Checks the effect. The file `$OUTPUT` has what the command printed. */
  readonly after?: Script;
  /** Placeholders in the command, each with a script that prints its value. */
  readonly words?: Readonly<Record<string, Script>>;
  /** Prints what the reader types. */
  readonly input?: Script;
  /** The command runs in a second terminal. At the end of the page it has succeeded (`ends`) or still runs (`endless`). */
  readonly background?: 'ends' | 'endless';
  /** The command must fail with this message, as the page says it may. */
  readonly fails?: RegExp;
  /** The command needs an optional part of the kernel. Where that is missing, it must fail with this message. */
  readonly kernelLacks?: RegExp;
}

/** How a page is run. */
export interface Plan {
  /** Runs first, on the machine `one`. */
  readonly setup: Script;
  readonly steps?: readonly Step[];
}

/** Commands that no test of the manual runs. */
export interface Exemption {
  readonly page: string;
  readonly commands: RegExp;
  readonly reason: string;
}

export interface PlannedCommand extends PageCommand {
  readonly step: Step | undefined;
}

/** @returns The commands to run. @throws Error for a step that matches no command: the page has changed. */
export function schedule(commands: readonly PageCommand[], steps: readonly Step[], exemptions: readonly Exemption[]): PlannedCommand[] {
  let next = 0;
  const planned = commands
    .filter(({ text }) => !exemptions.some((exemption) => exemption.commands.test(text)))
    .map((command) => {
      const step = steps[next];
      if (step === undefined || !command.text.startsWith(step.at)) return { ...command, step: undefined };
      next++;
      return { ...command, step };
    });
  const unused = steps[next];
  if (unused !== undefined) throw new Error(`No command of the page matches the step "${unused.at}". Update it in test/manual/plans`);
  return planned;
}
