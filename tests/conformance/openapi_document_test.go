package conformance

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/stretchr/testify/require"
)

// document is the OpenAPI document of a gateway.
type document struct {
	Paths map[string]map[string]struct {
		OperationID string
		Responses   map[int]documentedResponse
	}
	Components struct{ Responses map[string]documentedResponse }

	schemas    *jsonschema.Compiler
	operations int
	// unseen has the operations that have not succeeded yet, and the causes of errors that have not occurred.
	unseen map[string]bool
}

type documentedResponse struct {
	Ref         string `json:"$ref"`
	Description string
	Content     map[string]any
}

func parseDocument(t *testing.T, text string) *document {
	d := &document{schemas: jsonschema.NewCompiler(), unseen: map[string]bool{}}
	require.NoError(t, json.Unmarshal([]byte(text), d))
	// The document allows the fields of later releases. This release must send only those that it describes.
	require.NoError(t, d.schemas.AddResource("urn:openapi", closed(parseJSON(t, text))))
	for route, methods := range d.Paths {
		for _, operation := range methods {
			d.operations++
			// An application's own routes are copies of the general ones, such as call_bank.
			if strings.Contains(operation.OperationID, "_") {
				delete(d.Paths, route)
			} else {
				d.unseen[operation.OperationID] = true
			}
		}
	}
	for _, response := range d.Components.Responses {
		for _, cause := range response.causes() {
			d.unseen[cause] = true
		}
	}
	return d
}

// closed forbids further fields in each object whose fields the document lists.
func closed(node any) any {
	switch node := node.(type) {
	case map[string]any:
		if node["additionalProperties"] == true && node["properties"] != nil {
			node["additionalProperties"] = false
		}
		for _, child := range node {
			closed(child)
		}
	case []any:
		for _, child := range node {
			closed(child)
		}
	}
	return node
}

// check holds a response's status, content type and body against the document. It returns the body, and the cause of an error.
func (d *document) check(t *testing.T, response *http.Response) (body, cause string) {
	defer response.Body.Close()
	bytes, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	body = string(bytes)
	template, method := d.template(t, response.Request.URL.Path), strings.ToLower(response.Request.Method)
	operation := d.Paths[template][method]
	documented, found := operation.Responses[response.StatusCode]
	require.True(t, found, "%s %s has no status %d: %s", method, template, response.StatusCode, body)

	escape := strings.NewReplacer("/", "~1").Replace
	pointer := fmt.Sprintf("#/paths/%s/%s/responses/%d", escape(template), method, response.StatusCode)
	if documented.Ref != "" {
		pointer, documented = documented.Ref, d.Components.Responses[path.Base(documented.Ref)]
	}
	contentType := response.Header.Get("Content-Type")
	require.Contains(t, documented.Content, contentType)
	if contentType == "application/json" {
		schema, err := d.schemas.Compile("urn:openapi" + pointer + "/content/" + escape(contentType) + "/schema")
		require.NoError(t, err)
		require.NoError(t, schema.Validate(parseJSON(t, body)), body)
	}

	if response.StatusCode == http.StatusOK {
		delete(d.unseen, operation.OperationID)
		return body, ""
	}
	cause = field(t, body, "error")
	require.Contains(t, documented.causes(), cause)
	delete(d.unseen, cause)
	return body, cause
}

// template returns the document's path for that of a request.
func (d *document) template(t *testing.T, requested string) string {
	for template := range d.Paths {
		if matches, _ := path.Match(apiRoot+regexp.MustCompile(`\{\w+\}`).ReplaceAllString(template, "*"), requested); matches {
			return template
		}
	}
	t.Fatalf("the document lacks %s", requested)
	return ""
}

// causes returns the values of the field `error`. In the description, each begins a sentence.
func (r documentedResponse) causes() (causes []string) {
	for _, match := range regexp.MustCompile(`(?:^|\. )([a-z_]+): `).FindAllStringSubmatch(r.Description, -1) {
		causes = append(causes, match[1])
	}
	return causes
}

func parseJSON(t *testing.T, text string) any {
	value, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
	require.NoError(t, err, text)
	return value
}

// field returns the JSON of an object's field, without the quotes of a string.
func field(t *testing.T, object, name string) string {
	var fields map[string]json.RawMessage
	require.NoError(t, json.Unmarshal([]byte(object), &fields))
	require.NotNil(t, fields[name], "%s is missing in %s", name, object)
	return strings.Trim(string(fields[name]), `"`)
}
