import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab, Outcome } from './lab.js';
import type { PlannedCommand, Step } from './plan.js';

interface Background {
  readonly command: PlannedCommand;
  readonly ended: Promise<Outcome>;
  outcome?: Outcome;
}

/** Runs the commands of one page in a lab, in their order. */
export class PageRun {
  private machines: readonly string[] = ['one'];
  private readonly backgrounds: Background[] = [];

  constructor(private readonly lab: Lab) {}

  /** @returns What failed. The run continues after a failure, so the first entry is the one to look at. */
  async run(setup: string, commands: readonly PlannedCommand[]): Promise<string[]> {
    await this.script(setup);
    const failures: string[] = [];
    const report = (command: PlannedCommand) => (error: unknown) => {
      const message = error instanceof Error ? error.message : String(error);
      failures.push(`line ${command.line}: ${command.text}\n${message}`);
    };
    for (const command of commands) await this.one(command).catch(report(command));
    for (const background of this.backgrounds) await this.settle(background).catch(report(background.command));
    return failures;
  }

  private async one(command: PlannedCommand): Promise<void> {
    const { on, before, after, words = {}, input, background, fails, kernelLacks }: Partial<Step> = command.step ?? {};
    this.machines = on ?? this.machines;
    if (before !== undefined) await this.script(before);
    let { text } = command;
    for (const [word, script] of Object.entries(words)) text = text.split(word).join((await this.script(script)).trim());
    const typed = input === undefined ? command.typed.map((line) => `${line}\n`).join('') : await this.script(input);
    for (const machine of this.machines) {
      const ended = this.lab.run(machine, text, typed);
      if (background !== undefined) {
        const entry: Background = { command, ended: ended.then((outcome) => (entry.outcome = outcome)) };
        this.backgrounds.push(entry);
        continue;
      }
      const outcome = await ended;
      writeFileSync(join(this.lab.dir, 'output'), outcome.output);
      if (outcome.status !== 0 && kernelLacks?.test(outcome.output) === true) continue;
      if (fails === undefined) this.requireSuccess(outcome, machine);
      else if (outcome.status === 0 || !fails.test(outcome.output)) throw new Error(`Expected the error ${fails}: ${outcome.output}`);
    }
    if (after !== undefined) await this.script(after);
  }

  private async settle({ command, ended, outcome }: Background): Promise<void> {
    if (command.step?.background === 'ends') this.requireSuccess(await ended, this.machines[0] ?? '');
    else if (outcome !== undefined) throw new Error(`It ended by itself: ${outcome.output}`);
  }

  private async script(script: string): Promise<string> {
    const [machine = ''] = this.machines;
    const outcome = await this.lab.run(machine, script);
    this.requireSuccess(outcome, machine, `The script of the plan failed: ${script}\n`);
    return outcome.output;
  }

  private requireSuccess({ status, output }: Outcome, machine: string, context = ''): void {
    if (status === 0) return;
    throw new Error(`${context}Exit status ${status} on ${machine}: ${output.slice(-2000)}\nDaemon log: ${this.lab.logOf(machine)}`);
  }
}
