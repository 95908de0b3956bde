/** A script that returns the members whose cells overlap another. */
export const findOverlappingCells = `[...document.querySelectorAll(".cell")]
  .map((cell) => ({ name: cell.dataset.member, box: cell.getBoundingClientRect() }))
  .filter(({ box: a }, index, cells) => cells.slice(index + 1).some(({ box: b }) =>
    a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom))
  .map(({ name }) => name)`;

/** A script that returns the text that its element cuts off. */
export const findClippedText = `[...document.querySelectorAll("main *")]
  .filter((element) => element.checkVisibility() && !element.matches(".hidden, input, select"))
  .filter((element) => getComputedStyle(element).overflowX === "hidden")
  .filter((element) => element.scrollWidth > element.clientWidth)
  .map((element) => element.textContent)`;

/** A script that returns the text whose contrast ratio is below 4.5:1 (WCAG 2.1, 1.4.3). */
export const findLowContrastText = `(() => {
  const part = (value) => {
    const share = value / 255;
    return share <= 0.04045 ? share / 12.92 : ((share + 0.055) / 1.055) ** 2.4;
  };
  const brightness = ([red, green, blue]) =>
    0.2126 * part(red) + 0.7152 * part(green) + 0.0722 * part(blue) + 0.05;
  const numbers = (colour) => colour.match(/[\\d.]+/g).map(Number);
  const behind = (element) => {
    const colour = numbers(getComputedStyle(element).backgroundColor);
    return colour[3] === 0 ? behind(element.parentElement) : colour;
  };
  const hasText = ({ childNodes }) =>
    [...childNodes].some((node) => node.nodeType === Node.TEXT_NODE && node.data.trim() !== "");
  return [...document.querySelectorAll("body :not(script, style, svg *, .hidden, option)")]
    .filter((element) => hasText(element) && element.checkVisibility())
    .filter((element) => {
      const text = brightness(numbers(getComputedStyle(element).color));
      const ground = brightness(behind(element));
      return Math.max(text, ground) / Math.min(text, ground) < 4.5;
    })
    .map((element) => element.className + ": " + element.textContent);
})()`;
