package ticketrail

import (
	"strings"
	"testing"
)

func TestAnInstallIsCheckedByTheConditionOfItsSchema(t *testing.T) {
	words := func(sql string) string { return strings.Join(strings.Fields(sql), " ") }
	search := strings.TrimSuffix(strings.TrimPrefix(inboxIsComplete, "EXISTS (SELECT "), ")")
	same(t, "the inbox has it", strings.Contains(words(schemaSQL), "PERFORM "+words(search)+";"), true)
	same(t, "the outbox has it", strings.Contains(words(outboxSQL), "IF "+words(outboxIsComplete)+" THEN"), true)
}
