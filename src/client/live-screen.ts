/** Redraws a block of lines in place on a terminal. The only part of the live view that knows about cursors. */
import { createLogUpdate } from 'log-update';
import type { Output } from './context.ts';
import { fit, type Line, paint } from './render/text.ts';

export interface LiveScreen {
  /** Resolves when the terminal has accepted the frame, so that frames do not pile up on a slow connection. */
  draw(lines: Line[]): Promise<void>;
  /** Erases the last frame. */
  clear(): Promise<void>;
  /** Leaves the last frame on the screen and shows the cursor again. */
  end(): Promise<void>;
}

const hideCursor = '\u001b[?25l';
const showCursor = '\u001b[?25h';

/** `color` enables styles. Lines are cut to the terminal's width, not wrapped, so callers put long details last. */
export function createLiveScreen(output: Output, color: boolean, cursor: 'hidden' | 'visible' = 'hidden'): LiveScreen {
  let hidden = false;
  let taken = Promise.resolve();
  const stream = {
    get columns() {
      return output.columns();
    },
    get rows() {
      return output.rows();
    },
    write(text: string) {
      taken = output.write(Buffer.from(hidden || cursor === 'visible' ? text : `${hideCursor}${text}`));
      hidden = cursor === 'hidden';
      return true;
    },
  };
  // We hide the cursor ourselves, because the library would do it on stderr.
  const redraw = createLogUpdate(stream as NodeJS.WriteStream, { showCursor: true });
  return {
    draw(lines) {
      redraw(lines.map((row) => paint(fit(row, output.columns() - 1), color)).join('\n'));
      return taken;
    },
    clear() {
      redraw.clear();
      return taken;
    },
    async end() {
      if (hidden) await output.write(Buffer.from(showCursor));
      hidden = false;
    },
  };
}
