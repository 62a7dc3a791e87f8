import { MoveRight, Pencil, Trash2 } from 'lucide-react';
import type { ReactElement, ReactNode } from 'react';
import { openDialog } from '../../ui/dialog.js';
import { Menu } from '../../ui/menu.js';

interface ObjectMenuProps {
  /** The dialogs. False: not offered. */
  readonly move?: ReactElement | false;
  readonly rename?: ReactElement | false;
  readonly remove: ReactElement | false;
}

/** The last button in the head of an object's page. */
export function ObjectMenu({ move, rename, remove }: ObjectMenuProps): ReactNode {
  return (
    <Menu
      label="More actions"
      className="button icon-only"
      entries={[
        move && { label: 'Move', icon: MoveRight, onAction: () => openDialog(move) },
        rename && { label: 'Rename', icon: Pencil, onAction: () => openDialog(rename) },
        remove && { label: 'Delete', icon: Trash2, isDanger: true, onAction: () => openDialog(remove) },
      ]}
    />
  );
}
