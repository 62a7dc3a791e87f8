import { Ellipsis, type LucideIcon } from 'lucide-react';
import type { ReactNode } from 'react';
import { Button, Menu as AriaMenu, MenuItem, MenuTrigger, Popover } from 'react-aria-components';

export interface MenuEntry {
  readonly label: string;
  readonly icon?: LucideIcon | undefined;
  readonly isDanger?: boolean;
  readonly onAction: () => void;
}

interface MenuProps {
  /** Such as `Actions for web`. */
  readonly label: string;
  /** Entries that are false are left out. Without entries there is no menu. */
  readonly entries: readonly (MenuEntry | false | undefined)[];
  /** The content of its button, instead of three dots. */
  readonly children?: ReactNode;
  readonly className?: string;
}

export function Menu({ label, entries, children, className = 'button quiet small icon-only' }: MenuProps): ReactNode {
  const offered = entries.filter((entry) => typeof entry === 'object');
  if (offered.length === 0) return null;
  return (
    <MenuTrigger>
      <Button className={className} aria-label={label}>
        {children ?? <Ellipsis aria-hidden />}
      </Button>
      <Popover className="popover" placement="bottom end" offset={4}>
        <AriaMenu className="menu">
          {offered.map(({ label: text, icon: Icon, isDanger, onAction }) => (
            <MenuItem key={text} className={isDanger ? 'menu-item danger' : 'menu-item'} textValue={text} onAction={onAction}>
              {Icon && <Icon aria-hidden />}
              {text}
            </MenuItem>
          ))}
        </AriaMenu>
      </Popover>
    </MenuTrigger>
  );
}
