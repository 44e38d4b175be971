package ticketrail

import (
	"strings"
	"testing"
)

func TestAnInstallIsCheckedByTheConditionOfItsSchema(t *testing.T) {
	words := func(sql string) string { return strings.Join(strings.Fields(sql), " ") }
	search := strings.TrimSuffix(strings.TrimPrefix(inboxIsComplete, "EXISTS (SELECT "), " AND indisvalid)")
	condition := "indisvalid INTO age_index, is_valid " + words(search) + "; IF is_valid IS NOT TRUE THEN"
	same(t, "the inbox has it", strings.Contains(words(schemaSQL), condition), true)
	same(t, "the outbox has it", strings.Contains(words(outboxSQL), "IF "+words(outboxIsComplete)+" THEN"), true)
}
