import { SquareTerminal } from 'lucide-react';
import type { ReactNode } from 'react';
import { CopyButton } from './button.js';

/** Text to be copied: a command, a token, a link. */
export function CodeBlock({ text, label = 'Copy' }: { readonly text: string; readonly label?: string }): ReactNode {
  return (
    <div className="code-block">
      <pre tabIndex={0}>{text}</pre>
      <CopyButton text={text} label={label} />
    </div>
  );
}

/** The command lines that do what a form does. Make them with `incus()` of `text/commands.ts`. */
export function EqualCommand({ command }: { readonly command: string | readonly string[] }): ReactNode {
  if (command.length === 0) return null;
  return (
    <details className="equal-command">
      <summary>
        <SquareTerminal aria-hidden />
        Show the command
      </summary>
      <CodeBlock text={[command].flat().join('\n')} label="Copy the command" />
    </details>
  );
}
