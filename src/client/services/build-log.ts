/** Turns the raw output of a build into lines that are safe to show. The output comes from untrusted code. */
import { stripVTControlCharacters } from 'node:util';
import { isCodeError } from '../../services/failure-lines.ts';
import { clean } from '../render/text.ts';

const lineLengthMax = 2_000;
const lastLinesMax = 20;
const lastLineLengthMax = 400;
const complaintsMax = 50;
const complaint =
  /no such file|not found|(not|n't) exist|no module named|no matching files|no required module|is not in (std|GOROOT)|no rule to make|missing|(cannot|can't|could not|couldn't|failed to|unable to) (find|resolve|open|read|load|cd)/i;

export interface BuildLog {
  /** Returns the lines that the chunk completes. It may end inside a line or a character. */
  add(chunk: Uint8Array): string[];
  /** Returns the last line, if it lacks its end. */
  end(): string[];
  /** The last lines that are not empty, for an error. */
  last(): string[];
  /** The last lines that report something as missing, however much has followed them. */
  complaints(): string[];
}

/** A progress bar redraws its line after a carriage return, so only its last state counts. */
const lastState = (raw: string): string => raw.slice(raw.trimEnd().lastIndexOf('\r') + 1);

const shorten = (text: string, max: number): string => (text.length > max ? `${text.slice(0, max)}…` : text);

export function createBuildLog(): BuildLog {
  const decoder = new TextDecoder();
  let pending = '';
  let last: string[] = [];
  let complaints: string[] = [];
  const finish = (raw: string[]): string[] => {
    const lines = raw.map((one) =>
      clean(stripVTControlCharacters(shorten(lastState(one), lineLengthMax)).replaceAll('\t', '    ')).trimEnd(),
    );
    last = [...last, ...lines.filter(Boolean)].slice(-lastLinesMax);
    for (const text of lines) {
      // The build has got past the steps before such an error.
      if (isCodeError(text)) complaints = complaints.filter(isCodeError);
      if (complaint.test(text)) complaints = [...complaints, text].slice(-complaintsMax);
    }
    return lines;
  };
  return {
    add(chunk) {
      const raw = (pending + decoder.decode(chunk, { stream: true })).split('\n');
      pending = lastState(raw.pop() ?? '').slice(0, lineLengthMax + 1);
      return finish(raw);
    },
    end: () => finish([pending + decoder.decode()].filter(Boolean)),
    complaints: () => complaints,
    last: () => last.map((text) => shorten(text, lastLineLengthMax)),
  };
}
