"""What an exception's chain of causes says about a failure."""

from collections.abc import Callable

from ._errors import DependencyUnavailableError, NoEffectError, PermanentError, TaskError

_MAX_CAUSES = 16
# The most characters of a text that leave room for its root cause.
_OUTER_TEXT = 300
_COMMIT_MARK = "_ticketrail_commit"


def blame_commit(error: Exception) -> None:
    """Marks the error as that of a change that cannot be encoded. It keeps its type, so that a handler can catch it."""
    vars(error)[_COMMIT_MARK] = True


def _members(error: BaseException) -> tuple[BaseException, ...]:
    return error.exceptions if isinstance(error, BaseExceptionGroup) else ()


def _severity(error: TaskError) -> int:
    kinds = (DependencyUnavailableError, PermanentError, NoEffectError)
    return max((rank for rank, kind in enumerate(kinds, 1) if isinstance(error, kind)), default=0)


def verdict_in(error: BaseException | None, of_commit: Callable[[str], TaskError], depth: int = 0) -> TaskError | None:
    """The outermost TaskError. A group gets the mildest verdict of its members: a permanent one says that nothing took effect.

    `of_commit` makes the verdict for the text of an error that `blame_commit` has marked.
    """
    if error is None or isinstance(error, TaskError):
        return error
    if _COMMIT_MARK in vars(error):
        return of_commit(f"a change of the commit cannot be encoded: {text_of(error)}")
    if depth == _MAX_CAUSES:
        return None
    verdicts = [verdict_in(inner, of_commit, depth + 1) for inner in _members(error) or (error.__cause__,)]
    known = [verdict for verdict in verdicts if verdict is not None]
    return min(known, key=_severity) if len(known) == len(verdicts) else None


def _chain(error: BaseException) -> list[BaseException]:
    chain = [error]
    while len(chain) < _MAX_CAUSES:
        last = chain[-1]
        causes = [*_members(last), last.__cause__, None if last.__suppress_context__ else last.__context__]
        cause = next((cause for cause in causes if cause is not None), None)
        if cause is None or any(cause is known for known in chain):
            break
        chain.append(cause)
    return chain


def _text(error: BaseException) -> str:
    try:
        return error.text if isinstance(error, TaskError) else str(error)
    except Exception:
        return ""


def code_of(error: BaseException) -> str:
    """The class of the deepest OSError, so that an outage is told from a bug under any wrapper; or else the error's own."""
    return type(next((cause for cause in reversed(_chain(error)) if isinstance(cause, OSError)), error)).__name__


def with_sqlstate(error: BaseException, state: str) -> BaseException | None:
    """The driver's error with this SQLSTATE, under any wrapper."""
    return next((cause for cause in _chain(error) if sqlstate(cause) == state), None)


def sqlstate(error: BaseException | None) -> str:
    return str(getattr(error, "sqlstate", None) or getattr(error, "pgcode", None) or "")


def text_of(error: BaseException) -> str:
    texts = [_text(error)]
    for cause in _chain(error)[1:]:
        if not (text := _text(cause)) or not any(text in known for known in texts):
            texts.append(": ".join(filter(None, (type(cause).__name__, text))))
    return ": ".join(filter(None, (": ".join(filter(None, texts[:-1]))[:_OUTER_TEXT], texts[-1])))
