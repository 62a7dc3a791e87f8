import { Search } from 'lucide-react';
import { type ReactNode, useMemo, useState } from 'react';
import { Autocomplete, Dialog, Input, Menu, MenuItem, Modal, ModalOverlay, TextField } from 'react-aria-components';
import { useNavigate } from '../api/location.js';
import { matcherOf } from '../text/search.js';
import { beginsWords } from '../text/topics.js';
import { type Found, useFindable } from './findable.js';

/** The list does not scroll: one more letter narrows it faster. */
const SHOWN_MAX = 10;

/** Finds any object or page by its name, and a page also by everyday words. */
export function Palette({ onClose }: { readonly onClose: () => void }): ReactNode {
  const [query, setQuery] = useState('');
  const navigate = useNavigate();
  const everything = useFindable();
  const shown = useMemo(() => bestOf(everything, query), [everything, query]);
  return (
    <ModalOverlay className="overlay" isOpen isDismissable onOpenChange={onClose}>
      <Modal className="modal palette">
        <Dialog className="dialog" aria-label="Find anything">
          <Autocomplete inputValue={query} onInputChange={setQuery}>
            <TextField className="palette-field" aria-label="Name of an object or page" autoFocus>
              <Search aria-hidden />
              <Input placeholder="Find an instance, image, network, volume or page" spellCheck={false} />
            </TextField>
            <Menu
              className="menu"
              aria-label="Results"
              renderEmptyState={() => <p className="palette-empty muted">Nothing has this name.</p>}
            >
              {shown.map(({ kind, name, to, project }) => (
                <MenuItem
                  key={`${kind} ${to} ${name}`}
                  id={`${kind} ${to} ${name}`}
                  className="menu-item"
                  textValue={name}
                  onAction={() => {
                    onClose();
                    navigate(to);
                  }}
                >
                  <span className="grow">{name}</span>
                  <span className="muted">{project === undefined ? kind : `${kind} in ${project}`}</span>
                </MenuItem>
              ))}
            </Menu>
          </Autocomplete>
        </Dialog>
      </Modal>
    </ModalOverlay>
  );
}

/** The exact name comes first, then names that begin with the query. Pages that only have it among their words come before the rest. */
function bestOf(everything: readonly Found[], query: string): Found[] {
  const [matches, typed] = [matcherOf(query), query.trim().toLowerCase()];
  const rankOf = ({ name, kind, also = '', words, isTab }: Found): number | undefined => {
    if (isTab && typed === '') return undefined;
    if (name.toLowerCase() === typed) return 0;
    if (name.toLowerCase().startsWith(typed)) return 1;
    if (words !== undefined && beginsWords(query, `${name} ${words}`)) return 2;
    return matches(`${name} ${kind} ${also}`.toLowerCase()) ? 3 : undefined;
  };
  const ranks = everything.map(rankOf);
  return [0, 1, 2, 3].flatMap((rank) => everything.filter((_one, at) => ranks[at] === rank)).slice(0, SHOWN_MAX);
}
