/** The environment of a fake command. */
export interface CommandContext {
  readonly environment: Readonly<Record<string, string>>;
  readonly cwd: string;
  readonly user: number;
  readonly group: number;
  /** @throws when there is no such file. */
  readonly readFile: (path: string) => Buffer;
  /** Rest of standard input. */
  readonly input: () => Promise<Buffer>;
  readonly write: (text: Buffer | string) => void;
  readonly complain: (text: string) => void;
  /** Ends early when the command is killed. */
  readonly sleep: (ms: number) => Promise<void>;
}

type Command = (args: readonly string[], context: CommandContext) => Promise<number> | number;

const COMMANDS: Readonly<Record<string, Command>> = {
  true: () => 0,
  false: () => 1,
  echo: (args, { write }) => {
    write(`${args.join(' ')}\n`);
    return 0;
  },
  pwd: (_args, { write, cwd }) => {
    write(`${cwd}\n`);
    return 0;
  },
  env: (_args, { write, environment }) => {
    for (const [key, value] of Object.entries(environment)) write(`${key}=${value}\n`);
    return 0;
  },
  id: (_args, { write, user, group }) => {
    write(`uid=${user} gid=${group}\n`);
    return 0;
  },
  sleep: async ([seconds = '0'], { sleep }) => {
    await sleep(Number(seconds) * 1000);
    return 0;
  },
  cat: async (paths, { input, write, readFile, complain }) => {
    if (paths.length === 0) write(await input());
    let code = 0;
    for (const path of paths) {
      try {
        write(readFile(path));
      } catch (error) {
        complain(`cat: ${path}: ${error instanceof Error ? error.message : 'unreadable'}\n`);
        code = 1;
      }
    }
    return code;
  },
  sh: async (args, context) => (args[0] === '-c' ? runScript(args[1] ?? '', context) : 0),
  bash: async (args, context) => (args[0] === '-c' ? runScript(args[1] ?? '', context) : 0),
};

/** Splits commands at `;` or `&&`, and words at spaces. That is enough for tests; it is not a shell. */
async function runScript(script: string, context: CommandContext): Promise<number> {
  let code = 0;
  for (const part of script.split(';')) {
    for (const step of part.split('&&')) {
      const [name = '', ...args] = step.trim().split(/\s+/);
      if (name === '') continue;
      if (name === 'exit') return Number(args[0] ?? code);
      const toError = args.at(-1) === '>&2';
      const words = toError ? args.slice(0, -1) : args;
      code = await runCommand([name, ...words], toError ? { ...context, write: (text) => context.complain(String(text)) } : context);
      if (code !== 0) break;
    }
  }
  return code;
}

/** @returns The exit status; 127 for an unknown command. */
export async function runCommand([name = '', ...args]: readonly string[], context: CommandContext): Promise<number> {
  const command = COMMANDS[name.slice(name.lastIndexOf('/') + 1)];
  return command === undefined ? 127 : command(args, context);
}
