import { type ComponentType, lazy, type ReactNode } from 'react';
import { script } from '../api/scripts.js';
import { messageOf } from '../text/format.js';
import { Button } from './button.js';
import { Notice } from './notice.js';

/** Wraps the import of a component. The result never rejects: a script that cannot be loaded becomes a notice in its place. */
export function componentScript<Props>(load: () => Promise<ComponentType<Props>>): () => Promise<{ default: ComponentType<Props> }> {
  const loadScript = script(load);
  return () =>
    loadScript().then(
      (component) => ({ default: component }),
      (error: unknown) => ({ default: () => <NotLoaded error={error} /> }),
    );
}

/** Use it instead of React's `lazy`, inside `Suspense`: `lazyComponent(async () => (await import('./tab.js')).Tab)`. */
export const lazyComponent = <Props,>(load: () => Promise<ComponentType<Props>>): ComponentType<Props> =>
  lazy(componentScript(load)) as ComponentType<Props>;

const NotLoaded = ({ error }: { readonly error: unknown }): ReactNode => (
  <Notice tone="bad" action={<Button onClick={() => location.reload()}>Reload</Button>}>
    This part of the console could not be loaded. The server may have been upgraded. {messageOf(error)}
  </Notice>
);
