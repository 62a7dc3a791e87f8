import { Check, Copy, LoaderCircle, type LucideIcon } from 'lucide-react';
import { type ComponentProps, type ReactNode, useState } from 'react';
import { notify } from '../api/notifications.js';
import { Link } from './link.js';

interface Look {
  readonly tone?: 'primary' | 'danger' | 'quiet' | undefined;
  readonly icon?: LucideIcon | undefined;
  readonly isSmall?: boolean | undefined;
}

const classOf = ({ tone, isSmall }: Look, hasText: boolean): string =>
  ['button', tone, isSmall && 'small', !hasText && 'icon-only'].filter(Boolean).join(' ');

/** A button without text needs `aria-label`. A busy one keeps the focus and ignores clicks. */
export function Button(props: Look & { readonly isBusy?: boolean | undefined } & ComponentProps<'button'>): ReactNode {
  const { tone, icon: Icon, isSmall, isBusy, children, onClick, ...rest } = props;
  return (
    <button
      type="button"
      title={rest['aria-label']}
      {...rest}
      className={classOf({ tone, isSmall }, children !== undefined)}
      aria-disabled={isBusy || undefined}
      onClick={isBusy ? (event) => event.preventDefault() : onClick}
    >
      {isBusy ? <LoaderCircle className="spin" aria-hidden /> : Icon && <Icon aria-hidden />}
      {children}
    </button>
  );
}

export function ButtonLink({ to, icon: Icon, children, ...look }: Look & { readonly to: string; readonly children: ReactNode }): ReactNode {
  return (
    <Link to={to} className={classOf(look, true)}>
      {Icon && <Icon aria-hidden />}
      {children}
    </Link>
  );
}

export function CopyButton({ text, label = 'Copy' }: { readonly text: string; readonly label?: string }): ReactNode {
  const [copied, setCopied] = useState<string>();
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(text);
      setCopied(text);
    } catch {
      notify('The browser does not allow copying. Select the text instead', 'warning');
    }
  };
  const isCopied = copied === text;
  return (
    <Button
      tone="quiet"
      isSmall
      icon={isCopied ? Check : Copy}
      aria-label={label}
      onClick={() => void copy()}
      onBlur={() => setCopied(undefined)}
    />
  );
}
