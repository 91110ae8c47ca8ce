/** Quoting for a POSIX shell, in generated scripts and in commands that users paste. */

/** Wraps the text in single quotes, where no character is special. */
export const quoted = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`;

/** Quotes the text only if a shell would not read it as one literal word. */
export const shellWord = (text: string): string => (/^[A-Za-z0-9_%+:,./@-]+$/.test(text) ? text : quoted(text));
