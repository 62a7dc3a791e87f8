import type RFB from '@novnc/novnc';
import { type ReactNode, useEffect, useRef, useState } from 'react';
import { Button } from '../../../ui/button.js';
import { Select, TextArea } from '../../../ui/fields.js';
import { Problem } from '../../../ui/notice.js';
import { type Chord, chordsOf, LAYOUTS, SPECIAL_KEYS } from './keystrokes.js';

/** QEMU passes on a key event every 10 ms, and drops those that do not fit into its queue. */
const EVENT_MS = 12;
const LAYOUT_KEY = 'incus.keyboard';

export function press(screen: RFB, chord: Chord): void {
  for (const [keysym, code] of chord) screen.sendKey(keysym, code, true);
  for (const [keysym, code] of chord.toReversed()) screen.sendKey(keysym, code, false);
}

export function SpecialKeys({ screen }: { readonly screen: RFB }): ReactNode {
  return (
    <div className="screen-tools" role="group" aria-label="Special keys">
      {Object.entries(SPECIAL_KEYS).map(([name, chord]) => (
        <Button key={name} isSmall onClick={() => (press(screen, chord), screen.focus())}>
          {name}
        </Button>
      ))}
    </div>
  );
}

/** Types a text key by key, which needs no agent and works in an installer. It is not a dialog, which full screen would hide. */
export function PasteText({ screen, onTyped }: { readonly screen: RFB; readonly onTyped: () => void }): ReactNode {
  const [text, setText] = useState('');
  const [chosen, choose] = useState(localStorage.getItem(LAYOUT_KEY));
  const layout = (Object.keys(LAYOUTS) as (keyof typeof LAYOUTS)[]).find((name) => name === chosen) ?? 'US';
  const [isTyping, setTyping] = useState(false);
  const [error, setError] = useState<unknown>();
  const typing = useRef<AbortController>(undefined);
  useEffect(() => () => typing.current?.abort(), []);
  const type = async (): Promise<void> => {
    const { signal } = (typing.current = new AbortController());
    setError(undefined);
    setTyping(true);
    for (const chord of chordsOf(text, layout)) {
      if (signal.aborted) return;
      press(screen, chord);
      await new Promise((resolve) => setTimeout(resolve, chord.length * 2 * EVENT_MS));
    }
    onTyped();
  };
  const start = (): void =>
    void type()
      .catch(setError)
      .finally(() => setTyping(false));
  return (
    <div className="screen-tools" role="group" aria-label="Paste text">
      <TextArea
        label="Text to type"
        hint="Caps Lock must be off in the guest."
        rows={2}
        value={text}
        onChange={setText}
        readOnly={isTyping}
        autoFocus
      />
      <Select
        label="Keyboard layout of the guest"
        options={Object.keys(LAYOUTS)}
        value={layout}
        onChange={(name) => (localStorage.setItem(LAYOUT_KEY, name), choose(name))}
      />
      <Button tone="primary" disabled={text === ''} onClick={isTyping ? () => typing.current?.abort() : start}>
        {isTyping ? 'Stop typing' : 'Type it'}
      </Button>
      <Problem error={error} />
    </div>
  );
}
